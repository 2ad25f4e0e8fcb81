//! Passes each request to the module that carries it out.

use fizz_cluster::{
    gossip::Key,
    state::{Change, ClusterState},
};
use fizz_model::{ProjectName, SecretsLockId, WallTime};

use super::{
    DownRequest, Node, Now, RecordCheck, RecordRequest, Refusal, Request, Response, access_tokens,
    certificates::requests::change_certificate,
    console,
    data::records::write_own_data,
    deployments::{
        commands::{apply_verb, down, plan_scale},
        deploy::deploy,
        migrate::migrate,
        rollout::{RollbackMode, control_rollout, roll_back},
    },
    dns::change_dns,
    federation::requests::change_federation,
    floating,
    membership::{admit, readmit, remove_node, rotate_cluster_key, set_labels},
    notices,
    notifications::{self, change_channel},
    placement::{rebalance::rebalance, services::explain},
    reboot::change_reboot,
    rehearsal::take_dry_run,
    secrets::{
        locking::lock_secrets,
        requests::{generate_secret, put_secret, rotate_secret},
    },
    single_sign_on::set_identity_provider,
    sources::{change_source, is_inactive_preview},
    store::Store,
    upgrade::requests::upgrade,
};
use crate::data::volumes::{removed_copies::record_of_removed_copy, snapshots::forget_snapshot};

impl Node {
    /// Carries out a request.
    pub(super) fn handle_request(
        &mut self,
        mut request: Request,
        now: Now,
    ) -> Result<Response, Refusal> {
        if take_dry_run(&mut request) {
            return self.handle_on_copy(request, now).map(|(response, _)| response);
        }
        let Self { store, agent, gc, .. } = self;
        if request.is_user_change()
            && let Some(reason) = store.cluster.clock_problem()
        {
            return Err(Refusal::Conflict(reason));
        }
        match request {
            Request::Admit(request) => admit(store, *request, now),
            Request::Readmit(node, writer) => readmit(store, node, writer, now),
            Request::ExamineLockout(node, standing) => {
                let lockout = store.cluster.lockout_of(node, &standing, &store.state);
                Ok(lockout.map_or(Response::Done, Response::LockedOut))
            }
            Request::RemoveNode { node, force, rotation } => {
                remove_node(store, agent, node, force, rotation.map(|rotation| *rotation), now)
            }
            Request::Rotate(rotation) => rotate_cluster_key(store, *rotation, now),
            Request::PutSecret(path, sealed) => put_secret(store, path, sealed, now),
            Request::GenerateSecret(project, name, sealed) => {
                generate_secret(store, project, name, sealed, now)
            }
            Request::RotateSecret(request) => rotate_secret(store, &request, now),
            Request::LockSecrets(request) => lock_secrets(store, gc, &request, now),
            Request::UnlockSecrets(lock, key) => self.accept_lock_key(lock, key),
            Request::SetLabels(labels) => set_labels(store, labels, now),
            Request::VolumeRemoved(volume) => Ok(volume_removed(store, &volume, now)),
            Request::Volume(request) => {
                self.volumes.handle_volume_request(store, agent, *request, now)
            }
            Request::Leave => self.leave(),
            Request::Rehearse(request) => self.rehearse(*request, now),
            Request::Upgrade(request) => {
                let view = self.view();
                upgrade(&mut self.store, *request, &view, now)
            }
            Request::Reboot(request) => {
                let view = self.view();
                change_reboot(&mut self.store, *request, &view, now)
            }
            Request::Dns(zone, request) => change_dns(store, zone, *request, now),
            Request::Source(project, request) => {
                change_source(store, &project, *request, now)?;
                take_down_ended_preview(store, project, now)
            }
            Request::Record(request) => write_record(store, *request, now),
            Request::CreateGrant(name, grant) => {
                write_record(store, RecordRequest::grant(name, Some(*grant)), now)
            }
            Request::RevokeGrant(name) => {
                write_record(store, RecordRequest::grant(name, None), now)
            }
            Request::SetIdentityProvider(provider) => set_identity_provider(store, provider, now),
            Request::Certificate(request) => change_certificate(store, *request, now),
            Request::Channel(request) => change_channel(store, *request, now),
            Request::Federation(request) => change_federation(store, agent, *request, now),
            Request::Deploy(request) => deploy(store, &request, now),
            Request::Down(request) => down(store, &request, now),
            Request::Services(project, services, verb) => {
                apply_verb(store, &project, &services, verb, now)
            }
            Request::Rollout(project, services, verb) => {
                control_rollout(store, &project, &services, verb, now)
            }
            Request::Rollback(request) => roll_back(store, &request, RollbackMode::Plain, now),
            Request::RollbackWithData(request) => {
                roll_back(store, &request, RollbackMode::WithData, now)
            }
            Request::Migrate(request) => migrate(store, &request, now),
            Request::Explain(key) => explain(store, &key, now),
            Request::PlanScale(key, replicas) => plan_scale(store, &key, replicas, now),
            Request::Rebalance { .. } => Ok(rebalance(store, now)),
            Request::SetAvailability(availability) => {
                store.update_own_record(now, |node| node.settings.availability = availability);
                self.volumes.availability_requested();
                Ok(Response::Done)
            }
            Request::Run(request) => agent.run_one_off(store, *request, now),
            Request::StartAttached(container) => agent.start_after_attach(store, container),
            Request::Pause(containers) => agent.request_pause(store, &containers, now),
            Request::Remove { container, force, volumes } => {
                agent.request_removal(store, container, force, volumes, now)
            }
        }
    }

    /// Accepts the key that `fizz secret lock` has locked the secrets with, from another node or from users' Shamir
    /// shares, and starts the containers that have waited for it.
    pub(super) fn accept_lock_key(
        &mut self,
        lock: SecretsLockId,
        key: Key,
    ) -> Result<Response, Refusal> {
        let Some(cluster_keys) = self.store.cluster.keys() else { return Ok(Response::Done) };
        let result = self.store.secrets_lock.accept_key(lock, key, cluster_keys, &self.store.state);
        result.map_err(Refusal::Conflict)?;
        self.store.apply_secrets_lock_records();
        self.agent.retry_failed_operations();
        self.store.work_queue.enqueue_all();
        Ok(Response::Done)
    }

    /// Leaves the cluster once this event is handled. Another node has recorded the departure already.
    fn leave(&mut self) -> Result<Response, Refusal> {
        if !self.store.cluster.is_joined() {
            let reason = "this node is not in a cluster: there is nothing to leave";
            return Err(Refusal::Conflict(reason.to_owned()));
        }
        self.is_leaving = true;
        Ok(Response::Done)
    }
}

/// Removes the deployment of a preview that has ended or is refreshed, with its volumes.
fn take_down_ended_preview(
    store: &mut Store,
    project: ProjectName,
    now: Now,
) -> Result<Response, Refusal> {
    let is_deployed =
        store.state.deployments().get(&project).is_some_and(|it| it.removal.is_none());
    if !is_deployed || !is_inactive_preview(&store.state, &project) {
        return Ok(Response::Done);
    }
    down(
        store,
        &DownRequest { project, services: vec![], volumes: true, images: None, grace: None },
        now,
    )
}

/// Forgets a volume that a user has removed from this node.
fn volume_removed(store: &mut Store, volume: &str, now: Now) -> Response {
    store.host.advertised_inventory.volume_removed(volume, &store.projects);
    let record = record_of_removed_copy(store, volume);
    write_own_data(store, volume, record, now);
    forget_snapshot(store, volume, now);
    Response::Done
}

/// Writes or removes a record that users manage by its name. An outdated node does not prevent a removal.
fn write_record(store: &mut Store, request: RecordRequest, now: Now) -> Result<Response, Refusal> {
    let RecordRequest { change, feature, check } = request;
    if !change.is_removal() {
        store.state.supports(feature).map_err(|error| Refusal::Conflict(error.to_string()))?;
    }
    check.apply(&store.state, &change, now.wall)?;
    store.write(change, now);
    Ok(Response::Done)
}

impl RecordCheck {
    /// Refuses a change that breaks these rules.
    pub fn apply(
        &self,
        state: &ClusterState,
        change: &Change,
        now: WallTime,
    ) -> Result<(), Refusal> {
        match self {
            Self::None => Ok(()),
            Self::Grant => access_tokens::check_grant(state, change, now),
            Self::Publication => console::check_publication(state, change, now),
            Self::Login => console::check_login(state, change, now),
            Self::Silence => notifications::check_silence(state, change, now),
            Self::NewAddress => floating::check_addition(state, change, now),
            Self::ExistingAddress => floating::check_existence(state, change, now),
            Self::NewNotice => notices::check_room(state, change, now),
            Self::Acknowledgement => notices::check_acknowledgement(state, change, now),
            Self::Custom(check) => (check.0)(state, change, now),
        }
    }
}
