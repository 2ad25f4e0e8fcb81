//! Released methods of a project that Fizz itself does not call.

use std::path::Path;

use super::{Export, MountRules, MountedFiles, Project};
use crate::error::Error;

impl Project {
    /// [`Self::detach`] with the default rules, which create no file sets.
    #[doc(hidden)]
    pub fn detach_from(&mut self, export: &Export, folder: &Path) -> Result<(), Error> {
        self.detach(export, folder, &MountRules::default()).map(drop)
    }

    /// The same as [`Self::detach`].
    #[doc(hidden)]
    pub fn detach_with_rules(
        &mut self,
        export: &Export,
        folder: &Path,
        rules: &MountRules,
    ) -> Result<MountedFiles, Error> {
        self.detach(export, folder, rules)
    }
}
