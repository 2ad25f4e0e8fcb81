//! The loop around the [`Keeper`] of one floating address: it tells the keeper what the kernel has and what the link
//! carries, and carries out its decisions.

use std::{net::IpAddr, time::Duration};

use fizz_cluster::state::{ClaimKey, ClaimProblem, ClaimRecord, ClaimStage, HardwareAddress};
use fizz_model::{Millis, MonotonicTime};
use fizz_network::{
    Namespace,
    floating::{self, FrameSocket, LOOPBACK_INDEX, SubnetLink, Survey},
};
use fizz_node::{
    RecordRequest, Refusal, Request,
    floating::{Floating, KEEPER_LIFETIME, KEEPER_RENEWAL, Keeper, Surroundings, is_deferring},
};
use futures_util::future::OptionFuture;
use tokio::{sync::watch, time::sleep};
use tracing::{info, warn};

use super::jobs::JobResults;
use crate::{clock::Clock, mesh::MeshController, node_handle::NodeHandle, services::Services};

/// How long a node is no candidate after the kernel has refused something, so that another node takes the address.
const FAILURE_PAUSE: Millis = Millis::from_secs(10);

/// Why this node can't hold the address.
type Unable = Box<dyn std::error::Error + Send + Sync>;

/// The claim that the node should have. `None`: the address is not in one of its subnets.
type WantedClaim = watch::Sender<Option<ClaimRecord>>;

/// The delay before a claim that the node has refused is written again.
pub(super) const WRITE_RETRY: Duration = Duration::from_secs(1);

/// Takes, keeps and releases floating addresses.
pub(crate) struct FloatingAddresses {
    pub(super) node: NodeHandle,
    clock: Clock,
    mesh: Option<MeshController>,
    pub(crate) job_results: JobResults,
}

impl FloatingAddresses {
    pub(crate) fn new(services: &Services) -> Self {
        Self {
            node: services.node.clone(),
            clock: services.clock,
            mesh: services.mesh.clone(),
            job_results: JobResults::default(),
        }
    }

    pub(super) async fn write_claim(
        &self,
        key: ClaimKey,
        claim: Option<ClaimRecord>,
    ) -> Result<(), Refusal> {
        let request = Request::Record(Box::new(RecordRequest::claim(key, claim)));
        self.node.request(request).await.map(drop)
    }
}

/// Removes floating addresses from the kernel. If that fails, they expire.
pub(crate) async fn release(is_selected: impl Fn(IpAddr) -> bool) {
    let removal = async { floating::remove(&Namespace::current()?, is_selected).await };
    if let Err(error) = removal.await {
        warn!(%error, "a floating address stays until its lifetime ends");
    }
}

/// Keeps an address until the future is dropped.
pub(super) async fn keep(duty: &FloatingAddresses, address: IpAddr) {
    let view = duty.node.view();
    let key = ClaimKey { address, node: view.me };
    let wanted = WantedClaim::new(view.state.claims().get(&key).map(|it| (**it).clone()));
    drop(view);
    let keeping = async {
        loop {
            let result = keep_on_one_link(duty, address, &wanted).await;
            release(|it| it == address).await;
            let pause = match result {
                Ok(()) => {
                    wanted.send_if_modified(|claim| claim.take().is_some());
                    KEEPER_RENEWAL
                }
                Err(error) => {
                    let problem = Some(ClaimProblem::Unable(error.to_string()));
                    let last = wanted.borrow().clone().unwrap_or_default();
                    if last.problem != problem {
                        warn!(%address, %error, "this node can't hold a floating address");
                    }
                    let stage = ClaimStage::Standby;
                    wanted.send_replace(Some(ClaimRecord { stage, problem, ..last }));
                    FAILURE_PAUSE
                }
            };
            sleep(Duration::from_millis(pause.0)).await;
        }
    };
    // A slow disk must not delay the renewal of the address.
    tokio::join!(keeping, publish(duty, key, &wanted));
}

/// Writes the claim whenever the state has another one.
async fn publish(duty: &FloatingAddresses, key: ClaimKey, wanted: &WantedClaim) {
    let mut changes = wanted.subscribe();
    let mut views = duty.node.views.clone();
    loop {
        let claim = changes.borrow_and_update().clone();
        let written = views.borrow_and_update().state.claims().get(&key).cloned();
        if written.as_deref() != claim.as_ref() && duty.write_claim(key, claim).await.is_err() {
            sleep(WRITE_RETRY).await;
            continue;
        }
        tokio::select! {
            _ = changes.changed() => {}
            Ok(()) = views.changed() => {}
        }
    }
}

/// Runs a keeper for as long as the host's link for the address stays the same.
async fn keep_on_one_link(
    duty: &FloatingAddresses,
    address: IpAddr,
    wanted: &WantedClaim,
) -> Result<(), Unable> {
    let host = Namespace::current()?;
    let mut views = duty.node.views.clone();
    let is_routed = {
        let view = views.borrow();
        view.state.floating_addresses().get(&address).is_some_and(|it| it.is_routed)
    };
    let Some(mut link) = Link::open(host, address, is_routed).await? else { return Ok(()) };
    let mut keeper = None;
    loop {
        let view = views.borrow_and_update().clone();
        let Some(floating) = view.floating(address) else { return Ok(()) };
        let before_survey = duty.clock.now().monotonic;
        let is_renewal_due = link.next_survey <= before_survey;
        if is_renewal_due && !link.survey(before_survey).await? {
            return Ok(());
        }
        let now = duty.clock.now().monotonic;
        if link.next_survey <= now {
            // The daemon was held up, and the address may have expired since the survey.
            continue;
        }
        let keeper = keeper.get_or_insert_with(|| Keeper::new(&floating, link.has_address, now));
        let held = keeper.claim().stage.holds();
        let frames = keeper.step(&floating, link.surroundings(duty, &floating), now);
        if !keeper.claim().stage.holds()
            && let Some(socket) = &link.socket
        {
            // A probe that was not sent must not count as unanswered.
            frames.iter().try_for_each(|frame| socket.send(*frame))?;
        }
        link.configure(keeper.wants_address(&floating), is_renewal_due).await?;
        if keeper.claim().stage.holds()
            && let Some(socket) = &link.socket
        {
            // A holder repeats its frames, so a full queue is no reason to give up.
            frames.iter().for_each(|frame| drop(socket.send(*frame)));
        }
        match (held, keeper.claim().stage.holds()) {
            (false, true) => info!(%address, "this node holds a floating address"),
            (true, false) => info!(%address, "this node no longer holds a floating address"),
            _ => {}
        }
        let claim = keeper.claim();
        wanted.send_if_modified(|it| it.replace(claim.clone()).as_ref() != Some(claim));
        drop(floating);
        drop(view);
        tokio::select! {
            () = duty.clock.sleep_until(keeper.next_step().min(link.next_survey)) => {}
            Some(()) = OptionFuture::from(link.socket.as_ref().map(FrameSocket::readable)) => {}
            Ok(()) = views.changed() => {}
        }
    }
}

/// The link to which this node adds an address.
struct Link {
    host: Namespace,
    address: IpAddr,
    /// `None` for a routed address, which is added to the loopback link.
    subnet_link: Option<SubnetLink>,
    socket: Option<FrameSocket>,
    hardware: Vec<HardwareAddress>,
    has_address: bool,
    next_survey: MonotonicTime,
}

impl Link {
    /// `None` if the address is in no subnet of a working link.
    async fn open(
        host: Namespace,
        address: IpAddr,
        is_routed: bool,
    ) -> Result<Option<Self>, Unable> {
        let subnet_link = checked_survey(&host, address).await?.link;
        match (subnet_link, is_routed) {
            (None, false) => return Ok(None),
            (Some(link), true) => {
                let why = format!("the address is routed, but is in its subnet {}", link.subnet);
                return Err(why.into());
            }
            (None, true) | (Some(_), false) => {}
        }
        Ok(Some(Self {
            host,
            address,
            subnet_link,
            socket: subnet_link.map(|link| FrameSocket::open(address, &link)).transpose()?,
            hardware: subnet_link.iter().flat_map(floating::hardware_addresses).collect(),
            has_address: false,
            next_survey: MonotonicTime(0),
        }))
    }

    fn index(&self) -> u32 {
        self.subnet_link.map_or(LOOPBACK_INDEX, |link| link.index)
    }

    /// Looks at the kernel again. Returns whether this is still the link for the address.
    async fn survey(&mut self, now: MonotonicTime) -> Result<bool, Unable> {
        let Survey { link, added_to, .. } = checked_survey(&self.host, self.address).await?;
        self.has_address = added_to.is_some();
        self.next_survey = now + KEEPER_RENEWAL;
        Ok(link == self.subnet_link && added_to.is_none_or(|index| index == self.index()))
    }

    fn surroundings(&self, duty: &FloatingAddresses, floating: &Floating<'_>) -> Surroundings {
        Surroundings {
            hardware: self.hardware.clone(),
            has_address: self.has_address,
            is_deferring: duty.mesh.as_ref().is_none_or(|mesh| {
                mesh.applied_state().is_some_and(|it| is_deferring(&it, floating.me, self.address))
            }),
            heard: self.socket.as_ref().map(FrameSocket::take_frames).unwrap_or_default(),
            job: duty.job_results.take(self.address),
        }
    }

    /// Adds, renews or removes the address.
    async fn configure(&mut self, is_wanted: bool, is_renewal_due: bool) -> Result<(), Unable> {
        let address = self.address;
        let lifetime = Duration::from_millis(KEEPER_LIFETIME.0);
        match (is_wanted, self.has_address) {
            (true, false) => floating::add(&self.host, address, self.index(), lifetime).await?,
            (true, true) if is_renewal_due => {
                floating::renew(&self.host, address, self.index(), lifetime).await?;
            }
            (false, true) => floating::remove(&self.host, |it| it == address).await?,
            (true, true) | (false, false) => {}
        }
        self.has_address = is_wanted;
        Ok(())
    }
}

async fn checked_survey(host: &Namespace, address: IpAddr) -> Result<Survey, Unable> {
    let survey = floating::survey(host, address).await?;
    if survey.is_hosts_own {
        return Err("its own network configuration has the address; remove it there".into());
    }
    Ok(survey)
}
