//! Runs the job of a floating address (`--on-move`) on its new holder, until it succeeds.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use fizz_io::lock;
use fizz_model::ServiceKey;
use fizz_node::NodeView;
use fizz_runtime::Runtime;
use serde_json::{Map, Value, json};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::{
    duty::Duty,
    job_run::{JobError, JobRun},
    node_handle::NodeHandle,
    services::Services,
    shared_vault::SharedVault,
};

/// The delay after a failed run, which doubles each time.
const RETRY_MIN: Duration = Duration::from_secs(2);
const RETRY_MAX: Duration = Duration::from_secs(60);

/// The largest length of a failure in the replicated state. This node's log has the whole text.
const FAILURE_CHARS_MAX: usize = 300;

/// The term for which a job has run, and how that ended.
type JobResult = (u64, Result<(), String>);

/// The results that the keepers have not seen yet. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct JobResults(Arc<Mutex<BTreeMap<IpAddr, JobResult>>>);

impl JobResults {
    pub(super) fn take(&self, address: IpAddr) -> Option<JobResult> {
        lock(&self.0).remove(&address)
    }

    fn put(&self, address: IpAddr, result: JobResult) {
        lock(&self.0).insert(address, result);
    }
}

/// Runs the jobs that are due on this node.
pub(crate) struct AddressJobs {
    node: NodeHandle,
    runtime: Arc<dyn Runtime>,
    vault: Arc<SharedVault>,
    results: JobResults,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DueJob {
    address: IpAddr,
    term: u64,
    job: ServiceKey,
}

impl AddressJobs {
    pub(crate) fn new(services: &Services, results: JobResults) -> Self {
        Self {
            node: services.node.clone(),
            runtime: Arc::clone(&services.runtime),
            vault: Arc::clone(&services.vault),
            results,
        }
    }

    async fn run_once(&self, due: &DueJob, stop: &CancellationToken) -> Result<(), String> {
        let name = {
            let view = self.node.view();
            view.name_of(view.me)
        };
        let add_variables = |definition: &mut Map<String, Value>| {
            let environment = definition.entry("environment").or_insert_with(|| json!({}));
            if let Some(variables) = environment.as_object_mut() {
                variables.insert("FIZZ_ADDRESS".to_owned(), json!(due.address));
                variables.insert("FIZZ_NODE".to_owned(), json!(name));
            }
        };
        let job_run =
            JobRun { job: &due.job, node: &self.node, runtime: &*self.runtime, vault: &self.vault };
        job_run.run(add_variables, stop).await.map_err(|error| match error {
            JobError::Elsewhere(node) => format!(
                "{}: it can run only on node {}, which has its image or its data",
                due.job,
                self.node.view().name_of(node)
            ),
            JobError::Failed(why) => why,
        })
    }
}

impl Duty for AddressJobs {
    type Item = DueJob;

    /// A run lasts until the job succeeds.
    const RUN_TIME_MAX: Option<Duration> = None;

    fn list(&self, view: &NodeView) -> Option<Vec<DueJob>> {
        let due = view.all_floating().filter_map(|floating| {
            let job = floating.record.on_move.clone()?;
            Some(DueJob { address: floating.address, term: floating.due_job_term()?, job })
        });
        Some(due.collect())
    }

    fn may_start(item: &DueJob, running: &[DueJob]) -> bool {
        running.iter().all(|other| other.address != item.address)
    }

    async fn run(&self, due: &DueJob, unlisted: &CancellationToken) -> Option<Duration> {
        let DueJob { address, term, job } = due;
        let mut delay = RETRY_MIN;
        while let Err(why) = self.run_once(due, unlisted).await {
            if unlisted.is_cancelled() {
                return None;
            }
            warn!(%address, why, "the job of a floating address has failed; retrying");
            self.results.put(*address, (*term, Err(why.chars().take(FAILURE_CHARS_MAX).collect())));
            unlisted.run_until_cancelled(sleep(delay)).await?;
            delay = RETRY_MAX.min(2 * delay);
        }
        info!(%address, %job, "the job of a floating address has succeeded");
        self.results.put(*address, (*term, Ok(())));
        // The item is unlisted long before that, unless its result is lost.
        Some(RETRY_MAX)
    }
}
