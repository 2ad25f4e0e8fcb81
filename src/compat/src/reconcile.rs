//! `ServiceView` without an extension, and the items that name it.

use std::collections::BTreeMap;

use fizz_cluster::state::ServiceRecord;
use fizz_model::{
    NodeId, ServiceName,
    spec::{ServiceExtension, ServiceSpec},
};
use fizz_reconcile::{Assignment, ContainerView, Plan, SingletonGate, Unplaced, VersionRole};

/// A project from the view of this node.
#[derive(Debug)]
pub struct Project<'a> {
    pub me: NodeId,
    pub services: BTreeMap<ServiceName, ServiceView<'a>>,
}

/// One service of a project.
#[derive(Debug)]
pub struct ServiceView<'a> {
    pub record: &'a ServiceRecord,
    pub spec: &'a ServiceSpec,
    pub is_global: bool,
    pub uses_overlay: bool,
    pub writes_local_volumes: bool,
    pub singleton_gate: Option<SingletonGate>,
    pub assignments: Vec<Assignment>,
    pub unplaced: Vec<Unplaced>,
    pub containers: Vec<ContainerView<'a>>,
}

impl<'a> ServiceView<'a> {
    fn to_inner(&self, extension: &'a ServiceExtension) -> fizz_reconcile::ServiceView<'a> {
        fizz_reconcile::ServiceView {
            record: self.record,
            spec: self.spec,
            extension,
            is_global: self.is_global,
            uses_mesh: self.uses_overlay,
            writes_local_volumes: self.writes_local_volumes,
            singleton_gate: self.singleton_gate.clone(),
            role: VersionRole::default(),
            assignments: self.assignments.clone(),
            unplaced: self.unplaced.clone(),
            containers: self.containers.clone(),
        }
    }
}

/// Plans a reconcile pass of the services for which `is_selected` holds. The others only matter as dependencies.
#[must_use]
pub fn plan(project: &Project<'_>, is_selected: impl Fn(&ServiceName) -> bool) -> Plan {
    let views = project.services.values();
    let extensions: Vec<ServiceExtension> =
        views.map(|view| ServiceExtension::from_marks(&view.spec.container)).collect();
    let mut services = BTreeMap::new();
    for ((name, view), extension) in project.services.iter().zip(&extensions) {
        services.insert(name.clone(), view.to_inner(extension));
    }
    fizz_reconcile::plan(&fizz_reconcile::Project { me: project.me, services }, is_selected)
}
