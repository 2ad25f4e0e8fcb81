//! Delays new containers shortly after a partition heals, as the records of existing ones may not have arrived yet.

use fizz_model::{ProjectName, ServiceKey, Slot};
use fizz_reconcile::{Plan, Step, has_final_result};

use super::hold::{Forbidden, Hold, start_reason};
use crate::store::Store;

const AWAITED: &str = "the state of the nodes that have just returned";

/// The holds on the new records of a plan, and on the starts of containers that have dependencies. A node that is back
/// may not have reported yet that a dependency no longer runs there. A container that has ended waits, too, as another node
/// may have carried out the request to run it again.
pub(super) fn returning_nodes(store: &Store, project: &ProjectName, plan: &Plan) -> Vec<Hold> {
    let mut holds = vec![];
    for (service, step) in &plan.steps {
        let key = ServiceKey { project: project.clone(), service: service.clone() };
        if let Step::CreateRecord(slot, _) = *step {
            let hold = Hold::of_service(service, Forbidden::Record, AWAITED);
            holds.push(Hold { node: Some(store.me), replica: Some(slot.max(Slot(1))), ..hold });
        } else if start_reason(step).is_some()
            && let Some(container) = step.container().and_then(|id| store.state.container(id))
            && let Some(spec) = store.projects.spec_of(&key)
            && (!spec.depends_on.is_empty() || has_final_result(container, spec.deploy.restart))
        {
            holds.push(Hold::of_container(container, Forbidden::Start, AWAITED));
        }
    }
    holds
}
