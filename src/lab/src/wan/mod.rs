//! Connects two labs as a wide area network (WAN) would: with delay, loss, a limited rate, and perhaps NAT.
//!
//! Each lab's switch routes the other's addresses into a TUN device. One process, which belongs to the lab with the lower
//! number, carries the packets between the two devices. The kernel's `netem` would do that too, but many kernels lack it.

mod line;

use std::{fs, path::PathBuf, thread::sleep, time::Duration};

use fizz_client::Error;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::{
    links,
    model::Role,
    namespaces, node_state,
    process::Process,
    record::{self, LabPaths, Lock},
    resolver,
    spawn::spawn_namespace_holder,
    switch,
};
pub use line::Quality;

/// How often the process reads its settings.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How many checks the process may take to start or to end: 10 s in all.
const CHECKS_MAX: u32 = 200;

/// The file in each of the two labs that makes its nodes get their route at boot.
const MARKER: &str = "connected";

/// What the process reads.
#[derive(Serialize, Deserialize)]
struct Settings {
    other: String,
    quality: Quality,
}

/// A running lab.
struct End<'a> {
    paths: &'a LabPaths,
    number: u8,
    switch: Process,
}

impl<'a> End<'a> {
    fn new(paths: &'a LabPaths) -> Result<Self, Error> {
        Ok(Self {
            paths,
            number: paths.require_record()?.number,
            switch: switch::require_running(paths)?,
        })
    }

    /// The two labs, beginning with the one that has the process.
    fn sorted(one: &'a LabPaths, other: &'a LabPaths) -> Result<[Self; 2], Error> {
        let mut ends = [Self::new(one)?, Self::new(other)?];
        ends.sort_by_key(|end| end.number);
        Ok(ends)
    }

    /// The name of its device that leads to another lab.
    fn device(other: &Self) -> String {
        Role::Wan(other.number).to_string()
    }

    fn process(&self, other: &Self) -> Result<Option<Process>, Error> {
        Ok(node_state::namespace_holders(self.paths)?.0.remove(&Role::Wan(other.number)))
    }

    /// Routes its nodes' packets to another lab. Behind NAT, they have the switch's address, and only they can connect.
    fn route_to(&self, other: &Self, is_behind_nat: bool) -> Result<(), Error> {
        let device = Self::device(other);
        let address = resolver::address(self.number);
        let mut rules = format!("table ip {device} {{}}\ndelete table ip {device}\n");
        if is_behind_nat {
            rules.push_str(&format!(
                "table ip {device} {{
  chain postrouting {{ type nat hook postrouting priority srcnat; oifname {device} snat to {address}; }}
  chain forward {{ type filter hook forward priority 0; iifname {device} ct state != {{ established, related }} drop; }}
}}
"
            ));
        }
        switch::run_nft(self.switch, &rules)?;
        namespaces::in_network(self.switch, || {
            fs::write("/proc/sys/net/ipv4/ip_forward", "1")
                .map_err(Error::io("can't enable forwarding"))?;
            links::route_lab(other.number, &device)
        })?;
        record::write(&self.paths.run_dir.join(MARKER), &true)?;
        let nodes = node_state::namespace_holders(self.paths)?.0.into_iter();
        let mut nodes = nodes.filter(|(role, _)| matches!(role, Role::Node(_)));
        nodes.try_for_each(|(_, init)| {
            namespaces::in_network(init, || links::route_other_labs(self.number))
        })
    }
}

fn settings_file(paths: &LabPaths, other_number: u8) -> PathBuf {
    paths.run_dir.join(format!("{}.json", Role::Wan(other_number)))
}

/// Whether a lab has been connected to another.
pub(crate) fn is_connected(paths: &LabPaths) -> bool {
    paths.run_dir.join(MARKER).exists()
}

/// Connects two labs, or changes their connection. With `nat`, the first one is behind NAT.
pub fn connect(
    paths: &LabPaths,
    lock: &Lock,
    other: &LabPaths,
    quality: Quality,
    nat: bool,
) -> Result<(), Error> {
    let [first, second] = &End::sorted(paths, other)?;
    let settings = Settings { other: second.paths.name.to_string(), quality };
    record::write(&settings_file(first.paths, second.number), &settings)?;
    let log = first.paths.run_dir.join(format!("{}.log", End::device(second)));
    if first.process(second)?.is_none() {
        spawn_namespace_holder(first.paths, lock, Role::Wan(second.number), &log)?;
    }
    // The process creates this device last.
    let mut checks = 0;
    while !namespaces::in_network(second.switch, || links::exists(&End::device(first)))? {
        checks += 1;
        if checks == CHECKS_MAX || first.process(second)?.is_none() {
            let reason = fs::read_to_string(log).unwrap_or_default();
            return Err(Error::Failed(format!("can't connect the labs: {}", reason.trim())));
        }
        sleep(POLL_INTERVAL);
    }
    first.route_to(second, nat && first.paths.name == paths.name)?;
    second.route_to(first, nat && second.paths.name == paths.name)
}

/// Removes the connection of two labs.
pub fn disconnect(paths: &LabPaths, other: &LabPaths) -> Result<(), Error> {
    let [first, second] = &End::sorted(paths, other)?;
    let process = first.process(second)?.ok_or_else(|| {
        Error::Failed(format!("labs `{}` and `{}` are not connected", paths.name, other.name))
    })?;
    process
        .signal(nix::sys::signal::Signal::SIGKILL)
        .map_err(Error::io("can't end the connection"))?;
    for _ in 0..CHECKS_MAX {
        if !process.is_alive() {
            break;
        }
        sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Carries the packets between a lab and the one with this number, until that is removed.
pub(crate) async fn carry(paths: &LabPaths, other_number: u8) -> Result<(), Error> {
    let file = settings_file(paths, other_number);
    let read = || {
        record::read::<Settings>(&file)?
            .ok_or_else(|| Error::Failed("the labs are not connected".to_owned()))
    };
    let Settings { other, quality } = read()?;
    let other = LabPaths::new(other.parse().map_err(Error::Failed)?);
    let first = End::new(paths)?;
    let second = End::new(&other)?;
    let quality = watch::Sender::new(quality);
    let open = |end: &End<'_>, to| {
        let failed = Error::io("can't create a TUN device; run `modprobe tun`");
        namespaces::in_network(end.switch, || line::create_device(&End::device(to)).map_err(failed))
    };
    let devices = [open(&first, &second)?, open(&second, &first)?];
    line::start(devices, &quality.subscribe()).map_err(Error::io("can't start a thread"))?;
    while second.switch.is_alive() {
        quality.send_replace(read()?.quality);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
