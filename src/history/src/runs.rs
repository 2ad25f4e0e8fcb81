//! The output of migrations and failed replicas, by the version that they ran for.
//!
//! An entry has the time of its version, so a query reads only that version's entries, and they expire together.

use fizz_wire::RunOutput;

use crate::{Error, History, Selection, documents::page, entries::EntryKind};

impl History {
    /// Records the output of a run. The caller has removed secrets from it.
    #[doc(hidden)]
    pub fn record_run(&self, run: &RunOutput) {
        let service = run.output.service.as_ref();
        self.record(EntryKind::Run, run.version_ms, (Some(&run.project), service), run);
    }

    /// The runs of the last versions that were created in the selected period.
    #[doc(hidden)]
    pub async fn runs(&self, selection: Selection, limit: usize) -> Result<Vec<RunOutput>, Error> {
        let read =
            move |connection: &_| page(connection, EntryKind::Run, &selection, limit, "DESC");
        Ok(self.read(read).await?.items)
    }
}
