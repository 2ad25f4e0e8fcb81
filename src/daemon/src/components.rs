//! Creates the components of a running daemon, and connects them by bounded queues.

use std::{fs, path::Path, sync::Arc};

use fizz_api::{self as api, BackupJob, DaemonHandle, EventLog, Metrics, Sealer};
use fizz_cluster::{access::Authority, state::ClusterState};
use fizz_io::random;
use fizz_node::{ClusterConfig, Fence, Node, Now};
use fizz_registry::NodeImages;
use fizz_storage::VolumeStore;
use tokio::{
    runtime::Handle,
    sync::{mpsc, watch},
};
use tracing::warn;

use crate::{
    alerts::{AlertManager, AlertMemory},
    background::Background,
    certificate_manager::CertificateStore,
    clock::Clock,
    config::Config,
    containers::{
        container_inspector::ContainerInspector, container_runtime::runtime, executor::Executor,
        fence, oci_hook::OciHookServer, prober::Prober, pull_times::PullTimes,
    },
    data::{data_watcher::DataWatcher, volume_backups},
    doctor::Doctor,
    error::DaemonError,
    event_loop::EventLoop,
    federation::{FederationController, GatewayLoop},
    history::Recorder,
    host::{host_info, host_stats::HostStats, own_address, systemd},
    http::{HttpController, HttpLoop},
    images,
    members::{self, ClusterAdmin, Peers, StartCheck},
    mesh::{self, MeshController, ingress_stats::IngressStats},
    node_handle::NodeHandle,
    persistence::{commits::Commits, data_directory::DataDirectory},
    services::Services,
    shared_vault::SharedVault,
    tasks::Tasks,
    timekeeping, upgrade,
};

/// The capacity of the node's queues of requests and of events.
const REQUESTS_QUEUED_MAX: usize = 64;
const EVENTS_QUEUED_MAX: usize = 1024;

/// Creates the components and connects them. Nothing runs yet.
pub(super) async fn assemble(
    config: &Config,
    data: &DataDirectory,
    state: ClusterState,
    clock: Clock,
    alert_memory: AlertMemory,
    tasks: &Tasks,
) -> Result<(EventLoop, Services, Background), DaemonError> {
    let mesh = open_mesh(config, data, &state).await?;
    let node = create_node(config, data, state, mesh.as_ref(), &alert_memory, clock.now())?;
    let (view_sender, views) = watch::channel(Arc::new(node.view()));
    let (requests, request_receiver) = mpsc::channel(REQUESTS_QUEUED_MAX);
    let (events, event_receiver) = mpsc::channel(EVENTS_QUEUED_MAX);
    let (job_sender, backup_jobs) = mpsc::channel(volume_backups::JOBS_MAX);
    let handle = NodeHandle { views, requests, events };
    let (services, http_loop, start_checks) =
        shared_services(config, data, handle, mesh, clock, tasks)?;
    let Services { mesh, federation, log, metrics, .. } = &services;
    let mesh_address = mesh.as_ref().map(|mesh| mesh.address_and_mtu(services.me).0);
    let (member_client, members) = match data.credentials {
        Some(_) => Some(members::open(config, mesh_address, services.peers.clone(), tasks).await?),
        None => None,
    }
    .unzip();
    let requests = &services.node.requests;
    let gateway = GatewayLoop::new(
        config,
        federation.clone(),
        &data.identity,
        mesh.clone(),
        requests,
        log,
        clock,
    );
    let alerts = Arc::new(AlertManager::new(&services, alert_memory));
    let certificates = Arc::new(CertificateStore::new(&services));
    let executor = Executor::new(&services, tasks);
    let (fence_sender, fence) = watch::channel(Fence::Unchanged);
    let event_loop = EventLoop {
        node,
        name: config.node.name.clone(),
        commits: Commits::new(Arc::clone(&data.store), Arc::clone(metrics)),
        members: member_client,
        executor: executor.clone(),
        prober: Prober::new(&services, tasks),
        view: view_sender,
        fence: fence_sender,
        log: Arc::clone(log),
        metrics: Arc::clone(metrics),
        clock,
        requests: request_receiver,
        events: event_receiver,
        workers: Handle::current(),
        watchdog: systemd::watchdog_interval(),
    };
    let background = Background {
        backend: api_backend(&services, data, job_sender, &alerts, &certificates),
        alerts,
        certificates,
        executor,
        start_checks,
        backup_jobs,
        http_loop,
        gateway,
        members,
        fence,
    };
    Ok((event_loop, services, background))
}

/// The services, the loop behind their HTTP proxy, and the queue of the checks that other members ask for.
fn shared_services(
    config: &Config,
    data: &DataDirectory,
    node: NodeHandle,
    mesh: Option<MeshController>,
    clock: Clock,
    tasks: &Tasks,
) -> Result<(Services, HttpLoop, mpsc::Receiver<StartCheck>), DaemonError> {
    let me = data.identity.id();
    let runtime = runtime(config);
    let vault = Arc::clone(&data.vault);
    let views = || node.views.clone();
    let log = Arc::new(EventLog::starting_at(clock.now().wall));
    let admin = Arc::new(ClusterAdmin::new(config, data, node.clone(), clock, tasks));
    let (http, http_loop) = HttpController::new(config, me, vault.clone(), log.clone(), clock);
    let (start_checks, check_queue) = mpsc::channel(REQUESTS_QUEUED_MAX);
    let federation = FederationController::new(config);
    let volumes = Arc::new(VolumeStore::new(me, runtime.clone()));
    let images = NodeImages::new(images::open_registry(config, &admin)?, runtime.clone());
    let services = Services {
        config: config.clone(),
        me,
        clock,
        metrics: Arc::new(Metrics::new()),
        evidence: <_>::default(),
        activities: <_>::default(),
        recorder: Arc::new(Recorder::new(config, views(), runtime.clone(), vault.clone(), clock)),
        inspector: Arc::new(ContainerInspector::new(config, runtime.clone(), &node)),
        oci_hook: mesh.clone().map(|mesh| {
            Arc::new(OciHookServer::open(&config.run_dir, runtime.clone(), mesh, views()))
        }),
        pull_times: Arc::new(PullTimes::new(Arc::clone(&data.store), clock)),
        data: Arc::new(DataWatcher::new(
            &config.data_dir,
            runtime.clone(),
            views(),
            node.events.clone(),
        )),
        peers: Peers {
            admin: Arc::clone(&admin),
            node: node.clone(),
            mesh: mesh.clone(),
            http: http.clone(),
            federation: federation.clone(),
            volumes: Arc::clone(&volumes),
            images: images.clone(),
            creation_mutex: Arc::default(),
            reused_streams: Arc::default(),
            start_checks,
        },
        node,
        runtime,
        vault,
        log,
        volumes,
        images,
        admin,
        mesh,
        http,
        federation,
    };
    Ok((services, http_loop, check_queue))
}

fn api_backend(
    services: &Services,
    data: &DataDirectory,
    backup_jobs: mpsc::Sender<BackupJob>,
    alerts: &Arc<AlertManager>,
    certificates: &Arc<CertificateStore>,
) -> DaemonHandle {
    let Services { config, node, mesh, .. } = services;
    let clock = services.clock;
    let volumes = Arc::clone(&services.volumes);
    let recorder = Arc::clone(&services.recorder);
    DaemonHandle {
        requests: node.requests.clone(),
        backup_jobs,
        views: fizz_api::ViewSource::new(node.views.clone()),
        events: Arc::clone(&services.log),
        history: services.recorder.history.clone(),
        open_runs: Some(Arc::new(move |project| {
            let recorder = Arc::clone(&recorder);
            Box::pin(async move { recorder.open_runs(&project).await })
        })),
        alerts: Arc::clone(alerts) as _,
        runtime: Arc::clone(&services.runtime),
        taken_ports_and_names: query_external_uses(&services.inspector),
        seal: sealer(&services.vault),
        cluster: Arc::clone(&services.admin) as _,
        authority: Arc::new(Authority::new(&data.authority_key)),
        clock: Arc::new(move || clock.now()),
        metrics: Arc::clone(&services.metrics),
        doctor: Arc::new(Doctor::for_daemon(services)),
        ingress: Arc::new(IngressStats::new(node.views.clone(), mesh.clone())),
        http: Arc::new(services.http.clone()),
        federation: Arc::new(services.federation.clone()),
        acme: Arc::clone(certificates) as _,
        host: Arc::new(HostStats::new(config, node.views.clone(), mesh.clone(), volumes)),
        images: services.images.clone(),
        pull_times: Arc::clone(&services.pull_times) as _,
        address_order: config.network.dns_order.into(),
    }
}

/// Opens this node's part of the WireGuard mesh, if its cluster has one. Otherwise removes what an earlier mesh has
/// left.
async fn open_mesh(
    config: &Config,
    data: &DataDirectory,
    state: &ClusterState,
) -> Result<Option<MeshController>, DaemonError> {
    let me = data.identity.id();
    let mesh = match &data.credentials {
        Some(cluster) => {
            MeshController::open(config, cluster.id, cluster.keys.newest(), me, state).await?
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
    alert_memory: &AlertMemory,
    now: Now,
) -> Result<Node, DaemonError> {
    let me = data.identity.id();
    let name = config.node.name.clone();
    let mut startup_record = host_info::measure(name, config.node.labels.clone(), None, now.wall);
    startup_record.age_recipient = data.node_vault.recipient();
    startup_record.address = own_address::advertised(&config.cluster, &state, me);
    let encoding_version_max = upgrade::encoding_version();
    startup_record.version = encoding_version_max.advertised_version(env!("CARGO_PKG_VERSION"));
    let advertised = startup_record.address;
    let mut node = Node::new(
        me,
        startup_record,
        state.with_encoding_version_max(encoding_version_max),
        random::number(),
    )
    .with_fenced_containers(fence::killed_containers(&config.run_dir))
    .with_proven_time(timekeeping::load(&config.data_dir, now));
    if has_rebooted(config) {
        node = node.after_reboot();
        alert_memory.note_reboot(now.wall);
    }
    let Some(credentials) = &data.credentials else { return Ok(node) };
    let incarnation = data.store.next_incarnation(now.wall)?;
    let mesh = mesh_controller.map(|controller| controller.config(advertised));
    let keys = credentials.keys.clone();
    let config = config.cluster.membership.clone();
    Ok(node.with_cluster(ClusterConfig { keys, incarnation, config, mesh }, now))
}

/// Leaves a mark on the disk, and one in a directory that a reboot empties. Returns whether only the first one was there.
/// After an upgrade from a release without these marks, there is none.
fn has_rebooted(config: &Config) -> bool {
    (leave_mark(&config.data_dir), leave_mark(&config.run_dir)) == (Some(true), Some(false))
}

/// Leaves a mark in a directory, and returns whether it had one before. `None` if that can't be told.
fn leave_mark(dir: &Path) -> Option<bool> {
    let path = dir.join("started");
    let had_mark = path.try_exists();
    let written = fs::create_dir_all(dir).and_then(|()| fs::write(&path, ""));
    if let Err(error) = written {
        warn!(path = %path.display(), %error, "can't leave the mark by which a reboot is recognised");
        // The mark would be missing after a mere restart of the daemon, too.
        return had_mark.ok().filter(|had_mark| *had_mark);
    }
    had_mark.ok()
}

fn sealer(vault: &Arc<SharedVault>) -> Sealer {
    let vault = Arc::clone(vault);
    Arc::new(move |path, value| vault.seal(path, value))
}

fn query_external_uses(inspector: &Arc<ContainerInspector>) -> api::TakenPortsAndNames {
    let inspector = Arc::clone(inspector);
    Arc::new(move |planned| {
        let inspector = Arc::clone(&inspector);
        Box::pin(async move { inspector.taken_ports_and_names(&planned).await })
    })
}
