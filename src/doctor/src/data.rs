//! The data of services: whether any is lost, and whether the cluster can record where it is.

use super::{Check, FactResult, Finding};

const NAME: &str = "data";

/// The records of data in the whole cluster.
#[derive(Clone, Debug, Default)]
pub struct DataFacts {
    /// The number of volumes and paths with data.
    pub used: usize,
    /// Those that are lost.
    pub lost: Vec<LostData>,
    /// Why no data is recorded, if none is: members are too old.
    pub unsupported: Option<String>,
}

/// A volume or path whose data is lost.
#[derive(Clone, Debug)]
pub struct LostData {
    /// What has happened.
    pub loss: String,
    /// The commands that end the wait for it.
    pub ways_out: String,
    /// Whether its project is deployed.
    pub is_deployed: bool,
}

pub(super) fn check(facts: &FactResult<DataFacts>) -> Check {
    let facts = match facts {
        Ok(facts) => facts,
        Err(reason) => return Check::unchecked(NAME, reason),
    };
    let lost = facts.lost.iter().map(|data| {
        let finding = if data.is_deployed {
            Finding::failed(&data.loss).why("its services do not start without it")
        } else {
            Finding::warning(&data.loss).why("its services will wait for it when they are deployed")
        };
        finding.fix("if a disk is not mounted, mount it").fix(&data.ways_out)
    });
    let unsupported = facts.unsupported.iter().map(|reason| {
        Finding::warning("the cluster does not track where data is stored")
            .seen(reason)
            .why("a service whose volume has disappeared starts empty")
            .fix("upgrade all nodes with `fizz cluster upgrade`, and remove those that will not return")
    });
    let summary = match facts.used {
        0 => "no service has data".to_owned(),
        1 => "1 volume or path has data, and it is not lost".to_owned(),
        used => format!("{used} volumes and paths have data, and none is lost"),
    };
    Check::new(NAME, summary, lost.chain(unsupported).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    #[test]
    fn lost_data_is_a_failure_if_its_project_is_deployed() {
        let severity = |is_deployed| {
            let lost = LostData { loss: "gone".into(), ways_out: "reset it".into(), is_deployed };
            check(&Ok(DataFacts { used: 1, lost: vec![lost], unsupported: None })).severity
        };
        assert_eq!([severity(true), severity(false)], [Severity::Failed, Severity::Warning]);
        assert_eq!(check(&Ok(DataFacts::default())).severity, Severity::Ok);
    }
}
