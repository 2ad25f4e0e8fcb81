//! The released backend of the API, and the tasks that pass its requests and views to the inner one.

#![expect(
    clippy::disallowed_methods,
    reason = "a program has no `daemon::tasks`, and each task ends with its channels"
)]

use std::sync::{Arc, Mutex};

use fizz_api::{
    Acme, Alerts, BackupJob, Clock, Cluster, Doctor, EventLog, Federation, Host, Http, Ingress,
    Metrics, PullTimes, Sealer, TakenPortsAndNames, ViewSource,
};
use fizz_cluster::{access::Authority, topology::zone::AddressOrder};
use fizz_history::History;
use fizz_io::lock;
use fizz_node::{BaseView, NodeView, Refusal};
use fizz_registry::NodeImages;
use fizz_runtime::Runtime;
use tokio::sync::{mpsc, oneshot, watch};

use crate::{
    conversion::Released,
    node::{Request, Response, inner_view},
};

/// A request to the node, and the channel for its response.
pub struct PendingRequest {
    pub request: Request,
    pub reply: oneshot::Sender<Result<Response, Refusal>>,
}

/// Everything that the routes use. Cheap to clone.
#[derive(Clone)]
pub struct DaemonHandle {
    pub requests: mpsc::Sender<PendingRequest>,
    pub backup_jobs: mpsc::Sender<BackupJob>,
    pub view: watch::Receiver<Arc<BaseView>>,
    pub events: Arc<EventLog>,
    pub history: History,
    pub alerts: Arc<dyn Alerts>,
    pub runtime: Arc<dyn Runtime>,
    pub taken_ports_and_names: TakenPortsAndNames,
    pub seal: Sealer,
    pub cluster: Arc<dyn Cluster>,
    pub authority: Arc<Authority>,
    pub clock: Clock,
    pub metrics: Arc<Metrics>,
    pub doctor: Arc<dyn Doctor>,
    pub ingress: Arc<dyn Ingress>,
    pub http: Arc<dyn Http>,
    pub federation: Arc<dyn Federation>,
    pub acme: Arc<dyn Acme>,
    pub host: Arc<dyn Host>,
    pub images: NodeImages,
    pub pull_times: Arc<dyn PullTimes>,
    pub address_order: AddressOrder,
}

impl DaemonHandle {
    /// The inner backend. It has tasks on the current runtime, which end when it or the program's channels are dropped.
    pub(super) fn connect(self) -> fizz_api::DaemonHandle {
        let (requests, received) = mpsc::channel(1);
        tokio::spawn(forward_requests(received, self.requests));
        fizz_api::DaemonHandle {
            requests,
            views: follow_views(self.view),
            backup_jobs: self.backup_jobs,
            events: self.events,
            history: self.history,
            open_runs: None,
            alerts: self.alerts,
            runtime: self.runtime,
            taken_ports_and_names: self.taken_ports_and_names,
            seal: self.seal,
            cluster: self.cluster,
            authority: self.authority,
            clock: self.clock,
            metrics: self.metrics,
            doctor: self.doctor,
            ingress: self.ingress,
            http: self.http,
            federation: self.federation,
            acme: self.acme,
            host: self.host,
            images: self.images,
            pull_times: self.pull_times,
            address_order: self.address_order,
        }
    }
}

/// Passes requests to the program in their order, and its answers back.
async fn forward_requests(
    mut requests: mpsc::Receiver<fizz_api::PendingRequest>,
    program: mpsc::Sender<PendingRequest>,
) {
    while let Some(mut pending) = requests.recv().await {
        let Some(request) = Request::from_inner(pending.request) else {
            let why =
                "this daemon was built with the library of Fizz 0.6, which lacks this request";
            drop(pending.reply.send(Err(Refusal::Conflict(why.to_owned()))));
            continue;
        };
        let (reply, answer) = oneshot::channel();
        // A request whose client has given up meanwhile must not be carried out.
        let room = tokio::select! {
            biased;
            () = pending.reply.closed() => continue,
            room = program.reserve() => room,
        };
        let Ok(room) = room else { return };
        room.send(PendingRequest { request, reply });
        tokio::spawn(async move {
            tokio::select! {
                () = pending.reply.closed() => {}
                answer = answer => {
                    if let Ok(answer) = answer {
                        drop(pending.reply.send(answer.into_inner()));
                    }
                }
            }
        });
    }
}

fn follow_views(mut released: watch::Receiver<Arc<BaseView>>) -> ViewSource {
    let first = Arc::clone(&released.borrow_and_update());
    let (sender, views) = watch::channel(Arc::new(inner_view(&first)));
    let follower =
        Arc::new(Follower { released: released.clone(), converted: Mutex::new(first), sender });
    // Only the task keeps the sender, so that the inner channel closes when the program's does.
    let weak = Arc::downgrade(&follower);
    tokio::spawn(async move {
        loop {
            tokio::select! {
                changed = released.changed() => {
                    follower.catch_up();
                    if changed.is_err() {
                        return;
                    }
                }
                () = follower.sender.closed() => return,
            }
        }
    });
    ViewSource::lagging(views, move || {
        weak.upgrade().iter().for_each(|follower| follower.catch_up())
    })
}

/// Sends the inner form of each of a program's views.
struct Follower {
    released: watch::Receiver<Arc<BaseView>>,
    /// The last view that was converted.
    converted: Mutex<Arc<BaseView>>,
    sender: watch::Sender<Arc<NodeView>>,
}

impl Follower {
    fn catch_up(&self) {
        let mut converted = lock(&self.converted);
        let latest = Arc::clone(&self.released.borrow());
        if !Arc::ptr_eq(&converted, &latest) {
            self.sender.send_replace(Arc::new(inner_view(&latest)));
            *converted = latest;
        }
    }
}
