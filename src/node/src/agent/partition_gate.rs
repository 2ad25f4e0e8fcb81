//! Delays new containers shortly after a partition heals, as the records of existing ones may not have arrived yet.

use fizz_model::{ProjectName, ServiceKey, Slot};
use fizz_reconcile::{Plan, Step};

use super::hold::{Forbidden, Hold, start_reason};
use crate::store::Store;

const AWAITED: &str = "the state of the nodes that have just returned";

/// The holds on the new records of a plan, and on the starts of containers that have dependencies. A node that is back
/// may not have reported yet that a dependency no longer runs there.
pub(super) fn returning_nodes(store: &Store, project: &ProjectName, plan: &Plan) -> Vec<Hold> {
    let mut holds = vec![];
    for (service, step) in &plan.steps {
        let key = ServiceKey { project: project.clone(), service: service.clone() };
        if let Step::CreateRecord(slot, _) = *step {
            let hold = Hold::of_service(service, Forbidden::Record, AWAITED);
            holds.push(Hold { node: Some(store.me), replica: Some(slot.max(Slot(1))), ..hold });
        } else if start_reason(step).is_some()
            && store.projects.spec_of(&key).is_some_and(|spec| !spec.depends_on.is_empty())
            && let Some(container) = step.container().and_then(|id| store.state.container(id))
        {
            holds.push(Hold::of_container(container, Forbidden::Start, AWAITED));
        }
    }
    holds
}
