//! The Debian package on a machine with systemd and Docker: installing, upgrading, removing and purging it neither
//! restarts containers nor interrupts requests to them.

use crate::{
    Progress, check_unit,
    cluster::{Cluster, text, wait_until},
    machine::Machine,
};

pub(crate) const INSTALL: &str = "dpkg -i /mnt/share/fizz.deb </dev/null";
const CONFIG: &str = "/etc/fizz/config.yaml";

/// Sends requests to a container until a file exists, and prints whether each was answered.
const REQUESTS: &str = "while ! test -e /run/stop-requests
    do timeout 30 busybox wget -q -O /dev/null URL && echo served || echo failed
    done; echo finished";

pub(crate) fn test_package(progress: &mut Progress) {
    let cluster = Cluster::boot(&["a"]);
    let machine = cluster.machine("a");
    assert_eq!(machine.run("systemctl is-system-running --wait").stdout, "running");
    progress.step("a machine boots");

    machine.shell(INSTALL);
    machine.fizz("nodes");
    machine.shell("systemctl is-enabled fizz && getent group fizz");
    assert_eq!(machine.shell("stat -c %G /run/fizz/fizz.sock"), "fizz");
    progress.step("the package is installed, and the daemon runs");

    check_unit(machine);
    progress.step("the unit restricts the daemon");

    machine.shell("/mnt/share/examples/images/build.sh");
    machine.fizz("up -f examples/hello/compose.yaml --wait");
    let containers = running_containers(machine);
    assert_eq!(containers.lines().count(), 3, "{containers}");
    start_requests(machine, &cluster);
    progress.step("examples/hello is up");

    machine.shell(&format!("sed -i 's/#labels: .*/labels: {{zone: cellar}}/' {CONFIG}"));
    let pid = || machine.shell("systemctl show -P MainPID fizz");
    let before = pid();
    machine.shell(INSTALL);
    assert_ne!(pid(), before, "an upgrade restarts the daemon");
    assert_eq!(
        machine.json("nodes")[0]["labels"]["zone"],
        "cellar",
        "an upgrade keeps the configuration"
    );
    assert_eq!(running_containers(machine), containers);
    progress.step("an upgrade restarts the daemon and touches no container");

    machine.shell("dpkg --remove fizz");
    machine.shell(&format!("! pidof fizz && ! nft list tables | grep fizz && test -e {CONFIG}"));
    assert_eq!(running_containers(machine), containers);
    progress.step("removing the package leaves the containers and the configuration");

    machine.shell(INSTALL);
    cluster.wait_until_healthy("a", "hello", "greeter", 3);
    assert_eq!(running_containers(machine), containers);
    progress.step("the package is installed again, and the daemon finds its containers");

    machine.shell("dpkg --purge fizz");
    let find = "find /etc /run /usr /var -xdev -name '*fizz*' -not -path '/var/lib/d*' -not -path '/run/d*'";
    assert_eq!(machine.shell(find), "");
    machine.shell("! getent group fizz");
    assert_eq!(running_containers(machine), containers);
    progress.step("purging the package leaves only the containers");

    machine.shell("touch /run/stop-requests");
    wait_until("the last request is finished", || {
        machine.run("grep finished /run/requests").code == 0
    });
    let requests = machine.shell("grep -v finished /run/requests | sort | uniq -c");
    assert!(requests.contains("served") && !requests.contains("failed"), "{requests}");
    progress.step(&format!("no request failed: {}", requests.trim()));
}

/// The running containers as Docker reports them: ID, process and start time.
fn running_containers(machine: &Machine) -> String {
    let format = "{{.Id}} {{.State.Pid}} {{.State.StartedAt}}";
    machine.shell(&format!("docker inspect -f '{format}' $(docker ps -q) | sort"))
}

fn start_requests(machine: &Machine, cluster: &Cluster) {
    let greeters = cluster.wait_until_healthy("a", "hello", "greeter", 3);
    let greeter = text(&greeters[&1], "runtime_id");
    let address = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
    let address = machine.shell(&format!("docker inspect -f '{address}' {greeter}"));
    let requests = REQUESTS.replace("URL", &format!("http://{address}/"));
    machine
        .shell(&format!("setsid bash -c '{requests}' </dev/null >/run/requests 2>/run/errors &"));
}
