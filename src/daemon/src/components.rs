//! Creates the components of a running daemon, and connects them by bounded queues. The [`Node`] is the state machine
//! that makes all decisions. The other components read its *view*, a snapshot of its state. *Members* are the nodes of
//! the cluster.

use std::{fs, net::SocketAddr, path::Path, sync::Arc};

use fizz_api::{self as api, DaemonHandle, EventLog, Metrics, PendingRequest, Sealer};
use fizz_cluster::{access::Authority, state::ClusterState};
use fizz_node::{ClusterConfig, Event, Node, NodeView, Now};
use fizz_registry::NodeImages;
use fizz_runtime::Runtime;
use fizz_storage::VolumeStore;
use rand_core::{OsRng, RngCore};
use tokio::sync::{mpsc, watch};
use tracing::warn;

use super::{
    alerts::{AlertManager, AlertMemory, UndeliveredAlerts},
    certificate_manager::{CertificateContext, CertificateManager},
    clock::Clock,
    config::Config,
    doctor::{DaemonContext, Doctor},
    duty,
    error::DaemonError,
    event_loop::EventLoop,
    federation::{FederationController, GatewayLoop},
    history::Recorder,
    http::{HttpController, HttpLoop},
    images::{self, ImageCollector, ImageCopies},
    members::{self, ClusterHandle, MemberClient, MemberContext, MemberListener, StartCheck},
    mesh::{self, MeshController},
    shared_vault::SharedVault,
    tasks::Tasks,
    upgrade,
};
use crate::{
    containers::{
        bridged_hosts::BridgedHosts,
        container_inspector::ContainerInspector,
        container_runtime::runtime,
        executor::{Executor, ExecutorContext},
        observer::Observer,
        prober::Prober,
        pull_times::PullTimes,
    },
    data::{data_watcher::DataWatcher, volume_backups},
    host::{allocator, disks, host_info, host_stats::HostStats, own_address, systemd},
    mesh::ingress_stats::IngressStats,
    persistence::{commits::Commits, data_directory::DataDirectory},
};

/// The capacity of the node's queues of requests and of events.
const REQUESTS_QUEUED_MAX: usize = 64;
const EVENTS_QUEUED_MAX: usize = 1024;

/// The capacity of the node's queue of datagrams. Further ones are dropped.
const DATAGRAMS_QUEUED_MAX: usize = 2048;

/// The components of a running daemon.
pub(super) struct Components {
    pub(super) event_loop: EventLoop,
    pub(super) backend: DaemonHandle,
    pub(super) observer: Observer,
    pub(super) context: MemberContext,
    pub(super) listener: Option<MemberListener>,
    pub(super) http_loop: HttpLoop,
    pub(super) gateway: GatewayLoop,
}

/// Creates the components and connects them.
pub(super) async fn assemble(
    config: &Config,
    data: &DataDirectory,
    state: ClusterState,
    clock: Clock,
    alert_memory: AlertMemory,
    tasks: &Tasks,
) -> Result<Components, DaemonError> {
    let (me, now, runtime) = (data.identity.id(), clock.now(), runtime(config));
    let mesh = open_mesh(config, data).await?;
    let node = create_node(config, data, state, mesh.as_ref(), now)?;
    let (view_sender, view) = watch::channel(Arc::new(node.view()));
    let (requests, request_receiver) = mpsc::channel(REQUESTS_QUEUED_MAX);
    let (events, event_receiver) = mpsc::channel(EVENTS_QUEUED_MAX);
    let (datagrams, datagram_receiver) = mpsc::channel(DATAGRAMS_QUEUED_MAX);
    let (log, vault) = (Arc::new(EventLog::starting_at(now.wall)), Arc::clone(&data.vault));
    let inspector = Arc::new(ContainerInspector::new(config, runtime.clone(), view.clone()));
    let admin = Arc::new(ClusterHandle::new(config, data, &view, &requests, &events, clock, tasks));
    let (http, http_loop) =
        HttpController::new(config, me, Arc::clone(&vault), Arc::clone(&log), clock);
    let (context, start_checks) =
        member_context(config, admin, &runtime, &view, &events, mesh, http)?;
    let (federation, mesh) = (context.federation.clone(), context.mesh.clone());
    let gateway =
        GatewayLoop::new(config, federation, &data.identity, mesh, &requests, &log, clock);
    let recorder = Recorder::new(config, view.clone(), runtime.clone(), vault.clone(), clock);
    let executor_context = ExecutorContext {
        node: me,
        runtime: Arc::clone(&runtime),
        mesh: context.mesh.clone(),
        member_context: context.clone(),
        inspector,
        recorder: Arc::new(recorder),
        vault,
        view,
        credential_helpers: config.runtime.credential_helpers.clone(),
        pull_times: Arc::new(PullTimes::new(Arc::clone(&data.store), clock)),
        log: Arc::clone(&log),
        events,
        clock,
        data_dir: config.data_dir.clone(),
        run_dir: config.run_dir.clone(),
    };
    let certificates = certificate_context(&executor_context);
    let alerts = alert_manager(&executor_context, alert_memory);
    let observer = observer(&executor_context, &alerts);
    let backend =
        api_backend(config, data, &executor_context, requests, &certificates, alerts, tasks);
    start_background_tasks(config, &executor_context, certificates, tasks);
    let (members, listener) =
        open_members(config, data, context.clone(), datagrams, tasks).await?.unzip();
    let prober = Prober::new(&executor_context, config.runtime.direct_checks, tasks);
    let executor = Executor::new(executor_context, tasks);
    tasks.spawn("start checks", executor.clone().serve_start_checks(start_checks));
    let event_loop = EventLoop {
        node,
        name: config.node.name.clone(),
        commits: Commits::new(Arc::clone(&data.store), Arc::clone(&backend.metrics)),
        members,
        executor,
        prober,
        view: view_sender,
        log,
        metrics: Arc::clone(&backend.metrics),
        clock,
        requests: request_receiver,
        events: event_receiver,
        datagrams: datagram_receiver,
        watchdog: systemd::watchdog_interval(),
    };
    Ok(Components { event_loop, backend, observer, context, listener, http_loop, gateway })
}

/// The context of requests between members, and the queue of the checks that it asks the executor for.
fn member_context(
    config: &Config,
    admin: Arc<ClusterHandle>,
    runtime: &Arc<dyn Runtime>,
    view: &watch::Receiver<Arc<NodeView>>,
    events: &mpsc::Sender<Event>,
    mesh: Option<MeshController>,
    http: HttpController,
) -> Result<(MemberContext, mpsc::Receiver<StartCheck>), DaemonError> {
    let volumes = Arc::new(VolumeStore::new(view.borrow().me, Arc::clone(runtime)));
    let data = Arc::new(DataWatcher::new(Arc::clone(runtime), view.clone(), events.clone()));
    let images = NodeImages::new(images::open_registry(config, &admin)?, Arc::clone(runtime));
    let ((start_checks, queue), events) = (mpsc::channel(REQUESTS_QUEUED_MAX), events.clone());
    let federation = FederationController::new(config);
    Ok((
        MemberContext {
            admin,
            events,
            mesh,
            http,
            federation,
            volumes,
            data,
            images,
            start_checks,
        },
        queue,
    ))
}

fn certificate_context(shared: &ExecutorContext) -> Arc<CertificateContext> {
    Arc::new(CertificateContext {
        daemon: shared.member_context.clone(),
        views: shared.view.clone(),
        vault: Arc::clone(&shared.vault),
        runtime: Arc::clone(&shared.runtime),
        clock: shared.clock,
    })
}

/// Starts the work that no request waits for. A new binary that an upgrade runs as a test (a trial) does none of it.
fn start_background_tasks(
    config: &Config,
    shared: &ExecutorContext,
    certificates: Arc<CertificateContext>,
    tasks: &Tasks,
) {
    if upgrade::is_trial() {
        return;
    }
    tasks.spawn("data", Arc::clone(&shared.member_context.data).run());
    let (images, views) = (shared.member_context.images.clone(), shared.view.clone());
    let manager = CertificateManager { context: certificates, due_since: <_>::default() };
    duty::spawn("certificates", Arc::new(manager), views.clone(), tasks);
    let (registry, copies) = (images.registry().clone(), usize::from(config.images.copies));
    let copies = ImageCopies { registry, copies, fetching: <_>::default() };
    duty::spawn("image copies", Arc::new(copies), views.clone(), tasks);
    let hosts = BridgedHosts { runtime: Arc::clone(&shared.runtime) };
    duty::spawn("bridged hosts", Arc::new(hosts), views.clone(), tasks);
    let (runtime, pull_times) = (Arc::clone(&shared.runtime), Arc::clone(&shared.pull_times));
    let collector = ImageCollector { images, runtime, pull_times, views, keep: config.images.keep };
    tasks.spawn("image gc", collector.run());
    tasks.group(1).spawn("free memory", allocator::release_periodically());
}

/// The API's backend, which shares most of its parts with the executor.
fn api_backend(
    config: &Config,
    data: &DataDirectory,
    shared: &ExecutorContext,
    requests: mpsc::Sender<PendingRequest>,
    certificates: &Arc<CertificateContext>,
    alerts: Arc<AlertManager>,
    tasks: &Tasks,
) -> DaemonHandle {
    let ExecutorContext { runtime, mesh, member_context, view, .. } = shared;
    let clock = shared.clock;
    let daemon = DaemonContext::new(shared.node, member_context.clone(), clock);
    let metrics = Arc::new(Metrics::new());
    let disks = disks::watch(config, Arc::clone(runtime), tasks);
    // A new binary that an upgrade runs as a test sends no notifications.
    if !upgrade::is_trial() {
        alerts.start(disks.clone(), &shared.recorder.history, tasks);
    }
    let backend = DaemonHandle {
        requests,
        backup_jobs: volume_backups::start(config, shared, &metrics, tasks),
        view: view.clone(),
        events: Arc::clone(&shared.log),
        history: shared.recorder.history.clone(),
        alerts,
        runtime: Arc::clone(runtime),
        taken_ports_and_names: query_external_uses(&shared.inspector),
        seal: sealer(&data.vault),
        cluster: Arc::clone(&member_context.admin) as _,
        authority: Arc::new(Authority::new(&data.authority_key)),
        clock: Arc::new(move || clock.now()),
        metrics,
        doctor: Arc::new(Doctor::for_daemon(config.clone(), Arc::clone(runtime), daemon)),
        ingress: Arc::new(IngressStats::new(view.clone(), mesh.clone())),
        http: Arc::new(member_context.http.clone()),
        federation: Arc::new(member_context.federation.clone()),
        acme: Arc::clone(certificates) as _,
        host: Arc::new(HostStats::new(
            config,
            view.clone(),
            mesh.clone(),
            Arc::clone(&member_context.volumes),
        )),
        images: member_context.images.clone(),
        pull_times: Arc::clone(&shared.pull_times) as _,
        address_order: config.network.dns_order.into(),
    };
    shared.recorder.start(config, &backend, disks, tasks);
    backend
}

fn observer(shared: &ExecutorContext, alerts: &AlertManager) -> Observer {
    Observer {
        node: shared.node,
        runtime: Arc::clone(&shared.runtime),
        inspector: Arc::clone(&shared.inspector),
        events: shared.events.clone(),
        evidence: alerts.evidence.clone(),
    }
}

fn alert_manager(shared: &ExecutorContext, memory: AlertMemory) -> Arc<AlertManager> {
    Arc::new(AlertManager {
        memory,
        undelivered: UndeliveredAlerts::open(&shared.data_dir),
        evidence: <_>::default(),
        daemon: shared.member_context.clone(),
        runtime: Arc::clone(&shared.runtime),
        view: shared.view.clone(),
        vault: Arc::clone(&shared.vault),
        log: Arc::clone(&shared.log),
        clock: shared.clock,
    })
}

/// Opens this node's part of the WireGuard mesh, if its cluster has one. Otherwise removes what an earlier mesh has
/// left.
async fn open_mesh(
    config: &Config,
    data: &DataDirectory,
) -> Result<Option<MeshController>, DaemonError> {
    let me = data.identity.id();
    let mesh = match &data.credentials {
        Some(cluster) => {
            MeshController::open(config, cluster.id, cluster.keys.newest(), me).await?
        }
        None => None,
    };
    if mesh.is_none() {
        systemd::store_sockets(vec![]);
        mesh::remove_stale_mesh(config).await;
    }
    Ok(mesh)
}

/// Creates the node with its identity and state from the disk.
fn create_node(
    config: &Config,
    data: &DataDirectory,
    state: ClusterState,
    mesh_controller: Option<&MeshController>,
    now: Now,
) -> Result<Node, DaemonError> {
    let (me, name) = (data.identity.id(), config.node.name.clone());
    let mut startup_record = host_info::measure(name, config.node.labels.clone(), None, now.wall);
    startup_record.age_recipient = data.node_vault.recipient();
    startup_record.address = own_address::advertised(&config.cluster, &state, me);
    let encoding_version_max = upgrade::encoding_version();
    startup_record.version = encoding_version_max.advertised_version(env!("CARGO_PKG_VERSION"));
    let advertised = startup_record.address;
    let node = Node::new(
        me,
        startup_record,
        state.with_encoding_version_max(encoding_version_max),
        OsRng.next_u64(),
    );
    let node = if has_rebooted(config) { node.after_reboot() } else { node };
    let Some(credentials) = &data.credentials else { return Ok(node) };
    let incarnation = data.store.next_incarnation(now.wall)?;
    let mesh = mesh_controller.map(|controller| controller.config(advertised));
    let (keys, config) = (credentials.keys.clone(), config.cluster.membership.clone());
    Ok(node.with_cluster(ClusterConfig { keys, incarnation, config, mesh }, now))
}

/// Leaves a mark on the disk, and one in a directory that a reboot empties. Returns whether only the first one was there.
/// After an upgrade from a release without these marks, there is none.
fn has_rebooted(config: &Config) -> bool {
    // `None` if that can't be told.
    let had_mark = |dir: &Path| {
        let path = dir.join("started");
        let had_mark = path.try_exists();
        let written = fs::create_dir_all(dir).and_then(|()| fs::write(&path, ""));
        if let Err(error) = written {
            warn!(path = %path.display(), %error, "can't leave the mark by which a reboot is recognised");
            // The mark would be missing after a mere restart of the daemon, too.
            return had_mark.ok().filter(|had_mark| *had_mark);
        }
        had_mark.ok()
    };
    (had_mark(&config.data_dir), had_mark(&config.run_dir)) == (Some(true), Some(false))
}

/// Opens the sockets for other members, if this node is in a cluster.
async fn open_members(
    config: &Config,
    data: &DataDirectory,
    context: MemberContext,
    datagrams: mpsc::Sender<(SocketAddr, Vec<u8>)>,
    tasks: &Tasks,
) -> Result<Option<(MemberClient, MemberListener)>, DaemonError> {
    if data.credentials.is_none() {
        return Ok(None);
    }
    let mesh =
        context.mesh.as_ref().map(|controller| controller.address_and_mtu(data.identity.id()).0);
    Ok(Some(members::open(config, mesh, context, datagrams, tasks).await?))
}

fn sealer(vault: &Arc<SharedVault>) -> Sealer {
    let vault = Arc::clone(vault);
    Arc::new(move |path, value| vault.seal(path, value))
}

fn query_external_uses(inspector: &Arc<ContainerInspector>) -> api::TakenPortsAndNames {
    let inspector = Arc::clone(inspector);
    Arc::new(move |planned| {
        let inspector = Arc::clone(&inspector);
        Box::pin(async move { inspector.taken_ports_and_names(Some(&planned)).await })
    })
}
