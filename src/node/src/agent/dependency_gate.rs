//! Keeps a service from starting while this node cannot read the definition of a dependency. The plan takes such a
//! dependency for one that is not deployed.

use fizz_reconcile::Plan;

use super::hold::{Forbidden, Hold, Scope};

pub(super) fn unreadable_dependencies(scope: &Scope<'_>, _: &Plan) -> Vec<Hold> {
    let store = scope.store;
    let Some(parsed) = store.projects.get(scope.project) else { return vec![] };
    let mut holds = vec![];
    for service in scope.services {
        let Some(spec) = parsed.spec.services.get(service) else { continue };
        let unreadable = spec.depends_on.keys().find(|dependency| {
            let key = scope.key(dependency);
            store.state.services().get(&key).is_some() && store.projects.spec_of(&key).is_none()
        });
        if let Some(dependency) = unreadable {
            let node = store.state.node_name(store.me);
            let awaited = format!("a definition of {dependency} that node {node} can read");
            let hold = Hold::of_service(service, Forbidden::WantedStart, awaited);
            holds.push(Hold { node: Some(store.me), ..hold });
        }
    }
    holds
}
