//! The table of all background work: everything that runs for as long as the node does.
//!
//! `fizz doctor` shows when each row last ran. One that ends, or whose run takes too long, is a problem in the status.

mod registry;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use fizz_api::{self as api, BackupJob, DaemonHandle, Limits, Listeners, RemoteClient};
use tokio::{
    net::UnixListener,
    sync::{mpsc, watch},
};

use crate::{
    alerts::AlertManager,
    alerts::expiries::Expiries,
    certificate_manager::{CertificateManager, CertificateStore},
    containers::{
        bridged_hosts::BridgedHosts,
        executor::{Executor, ImageAudit},
        fence,
        former_primaries::FormerPrimaries,
        monitors::Monitors,
        observer::Observer,
    },
    data::{
        volume_backups::VolumeBackups,
        volume_manager::{PreviewCopies, VolumeManager},
    },
    delivery::{
        Attempts, CommitStatuses, Delivery, FailedRollouts, ImageUpdates, Polls, PreviewCleanup,
        Previews, webhooks,
    },
    dns_records::DnsRecords,
    doctor::Doctor,
    federation::GatewayLoop,
    floating::{AddressJobs, FloatingAddresses},
    history::{copies, sampler::Sampler},
    host::{allocator, disks},
    http::{self, HttpLoop},
    images::{ImageCollector, ImageCopies},
    listeners::{
        api_listener::{self, CertificateSource, Certificates},
        metrics_listener,
    },
    members::{MemberListener, StartCheck, duplicate},
    reboot::Rebooter,
    services::Services,
    tasks::Tasks,
    timekeeping::Timekeeper,
    upgrade::{self, PendingCandidate, Upgrader},
};
use registry::Registry;

/// How long a run may take if it only asks the kernel, a disk, the runtime or other nodes.
const SHORT: Option<Duration> = Some(Duration::from_secs(5 * 60));

/// How long a run may take if it deletes images or transfers a binary.
const LONG: Option<Duration> = Some(Duration::from_hours(2));

/// The capacities of the API's queues of streams from other members, and of clients on other machines.
const STREAMS_QUEUED_MAX: usize = 16;
const CLIENTS_QUEUED_MAX: usize = 16;

/// The components that background work shares with the event loop or the API, and the queues that they fill for it.
pub(super) struct Background {
    pub(super) backend: DaemonHandle,
    pub(super) alerts: Arc<AlertManager>,
    pub(super) certificates: Arc<CertificateStore>,
    pub(super) executor: Executor,
    pub(super) start_checks: mpsc::Receiver<StartCheck>,
    pub(super) backup_jobs: mpsc::Receiver<BackupJob>,
    pub(super) http_loop: HttpLoop,
    pub(super) gateway: GatewayLoop,
    pub(super) members: Option<MemberListener>,
    pub(super) fence: watch::Receiver<fizz_node::Fence>,
}

impl Background {
    /// Starts all rows. `candidate` gets the new binary when the node must stop for an upgrade's trial.
    pub(super) fn start(
        self,
        services: &Services,
        socket: Arc<UnixListener>,
        candidate: PendingCandidate,
        tasks: &Tasks,
    ) {
        let Services { config, node, recorder, .. } = services;
        let views = || node.views.clone();
        let run = Registry { tasks, activities: &services.activities, views: &node.views };
        let (measured_disks, disks) = watch::channel(Vec::new());
        let (console_sender, console_address) = watch::channel(None);
        let (webhook_sender, webhook_address) = watch::channel(None);
        let delivery = Delivery::new(services, self.backend.clone());
        let (stream_sender, member_streams) = mpsc::channel(STREAMS_QUEUED_MAX);
        let (client_sender, clients) = mpsc::channel(CLIENTS_QUEUED_MAX);
        let backups = Arc::new(VolumeBackups::new(services));
        let history = recorder.history.clone();

        run.task("observer", SHORT, |it| Observer::new(services).run(it));
        run.duty("tracked files", self.executor.file_sets());
        let image_audit = Arc::new(ImageAudit::new(services, &self.executor));
        run.server("start checks", self.executor.clone().serve_start_checks(self.start_checks));
        run.task("http", SHORT, |it| {
            self.http_loop.run(views(), console_address, webhook_address, it)
        });
        if let Some(mesh) = services.mesh.clone() {
            run.graceful("mesh", SHORT, |it| mesh.run(node.clone(), tasks.clone(), it));
        }
        if let Some(oci_hook) = services.oci_hook.clone() {
            run.server("attach hook", oci_hook.serve(tasks.clone()));
        }
        if let Some(members) = self.members {
            run.server("members", members.run(stream_sender, tasks.clone()));
        }
        run.server("fence", fence::renew(config.run_dir.clone(), self.fence, services.clock));
        let addresses = Arc::new(FloatingAddresses::new(services));
        run.duty("floating addresses", Arc::clone(&addresses));
        run.task("disks", SHORT, |it| disks::DiskWatcher::new(services).run(measured_disks, it));
        run.duty("backup schedules", Arc::clone(&backups));
        run.server("backup requests", backups.serve(self.backup_jobs, tasks.clone()));
        run.server("history", async move { history.run().await });
        let events = Arc::clone(recorder).record_events(Arc::clone(&services.log), tasks.clone());
        run.graceful("history events", None, |_| events);
        run.task("history samples", SHORT, |it| Sampler::new(services, disks.clone()).run(it));
        let admin = Arc::clone(&services.admin);
        run.server("history copies", copies::run(recorder.history.clone(), views(), admin));
        listen_on_tcp(&run, services, &self.backend, client_sender.clone());
        let shutdown = tasks.stopping().cancelled_owned();
        let listeners = Listeners { socket, members: member_streams, clients };
        let for_api = Some(Arc::clone(&delivery) as _);
        let api = api::serve(listeners, self.backend, for_api, Limits::default(), shutdown);
        run.graceful("api", None, |_| api);

        // A new binary that an upgrade is still testing changes no data, and contacts nobody outside the cluster.
        if upgrade::is_trial() {
            return;
        }
        run.task("data", SHORT, |it| Arc::clone(&services.data).run(it));
        let manager = Arc::new(VolumeManager::new(services));
        run.duty("volumes", Arc::clone(&manager));
        let executor = self.executor.clone();
        run.duty("preview copies", Arc::new(PreviewCopies { manager, executor }));
        run.duty("certificates", Arc::new(CertificateManager::new(self.certificates)));
        let jobs = AddressJobs::new(services, addresses.job_results.clone());
        run.duty("address jobs", Arc::new(jobs));
        run.duty("dns records", Arc::new(DnsRecords::new(services)));
        deliver(&run, services, &delivery, self.executor);
        run.duty("image copies", Arc::new(ImageCopies::new(services)));
        run.duty("image audit", image_audit);
        run.task("image gc", LONG, |it| ImageCollector::new(services).run(it));
        let runtime = Arc::clone(&services.runtime);
        run.duty("bridged hosts", Arc::new(BridgedHosts { runtime }));
        run.duty("primaries", Arc::new(FormerPrimaries::new(services)));
        run.task("upgrade", LONG, |it| Upgrader::new(services, candidate).run(it));
        run.task("duplicates", SHORT, |it| duplicate::watch(Arc::clone(&services.admin), it));
        run.task("federation", SHORT, |it| self.gateway.run(views(), it));
        run.task("proven time", SHORT, |it| Timekeeper::new(services).run(it));
        run.task("free memory", SHORT, allocator::release_periodically);
        if config.http.enabled {
            run.server("console", http::console::run(views(), client_sender, console_sender));
            run.server("webhooks", webhooks::run(Arc::clone(&delivery), webhook_sender));
        }
        watch_problems(&run, services, &self.alerts, disks);
    }
}

/// The rows that find and report problems, or wait until there are none.
fn watch_problems(
    run: &Registry<'_>,
    services: &Services,
    alerts: &Arc<AlertManager>,
    disks: disks::Disks,
) {
    let alerts = || Arc::clone(alerts);
    run.task("alerts", SHORT, |it| alerts().watch_problems(it));
    run.task("alert facts", SHORT, |it| {
        alerts().gather_facts(disks, services.recorder.history.clone(), it)
    });
    run.task("doctor", SHORT, |it| {
        Doctor::for_daemon(services).watch(services.evidence.clone(), it)
    });
    run.task("expiries", SHORT, |it| Expiries::new(services).watch(it));
    run.task("ports", SHORT, |it| alerts().watch_ports(it));
    run.task("multicast", SHORT, |it| alerts().watch_multicast(it));
    run.duty("monitors", Arc::new(Monitors::new(services, run.tasks)));
    run.task("oom kills", SHORT, |it| alerts().watch_oom_kills(it));
    run.task("requests", SHORT, |it| alerts().watch_proxy(services.http.clone(), it));
    if let Some(mesh) = services.mesh.clone() {
        run.task("taken ports", SHORT, |it| alerts().watch_published_ports(mesh, it));
    }
    run.duty("notifications", alerts());
    run.duty("reboot", Arc::new(Rebooter::new(services, alerts())));
}

/// The rows that deploy without a user.
fn deliver(run: &Registry<'_>, services: &Services, delivery: &Arc<Delivery>, executor: Executor) {
    run.duty("git polls", Arc::new(Polls(Arc::clone(delivery))));
    run.server("git pushes", Arc::clone(delivery).poll_after_pushes());
    run.duty("sources", Arc::new(Attempts(Arc::clone(delivery))));
    run.duty("image updates", Arc::new(ImageUpdates(Arc::clone(delivery))));
    run.duty("failed rollouts", Arc::new(FailedRollouts(Arc::clone(delivery))));
    run.duty("commit statuses", Arc::new(CommitStatuses(Arc::clone(delivery))));
    run.duty("previews", Arc::new(Previews(Arc::clone(delivery))));
    let cleanup = PreviewCleanup {
        delivery: Arc::clone(delivery),
        executor,
        images: services.images.clone(),
    };
    run.duty("preview cleanup", Arc::new(cleanup));
}

/// The rows for `metrics.listen` and `api.listen`.
fn listen_on_tcp(
    run: &Registry<'_>,
    Services { config, evidence, clock, node, .. }: &Services,
    backend: &DaemonHandle,
    clients: mpsc::Sender<RemoteClient>,
) {
    if let Some(address) = config.metrics.listen {
        run.server("metrics", metrics_listener::run(address, backend.clone(), evidence.clone()));
    }
    let Some(address) = config.api.listen else { return };
    let source = match &config.api.tls {
        Some(files) => CertificateSource::Files(files.clone()),
        None => {
            let advertised = config.cluster.advertise.as_ref().map(SocketAddr::ip);
            let name = config.node.name.clone();
            CertificateSource::Authority(Arc::clone(&backend.authority), name, advertised)
        }
    };
    let certificates = Certificates::new(source, *clock);
    let views = node.views.clone();
    let listener = api_listener::run(address, certificates, views, clients, evidence.clone());
    run.server("api.listen", listener);
}
