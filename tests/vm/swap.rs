//! A machine with swap and the packaged unit: a secret does not reach the disk under memory pressure.

use crate::{Progress, cluster::Cluster, package::INSTALL};

/// The container mounts the secret and does not read it, as its own memory may be swapped out.
const COMPOSE: &str = "
name: vault
services:
  app: {image: 'fizz-examples/base:1', command: [sleep, '10000'], secrets: [password]}
secrets: {password: {external: true}}
";

/// Makes the kernel reclaim the memory of the daemon, the runtime, the container and the control value. Each write ends
/// with an error, as the kernel cannot reclaim that much. The agent that runs the test's commands is left alone.
const RECLAIM: &str = "cd /sys/fs/cgroup/system.slice
    for group in fizz.service docker.service containerd.service docker-*.scope control.service
    do test -e $group/memory.reclaim || exit; timeout 30 nice sh -c \"echo 500M >$group/memory.reclaim\"
    done; sync";

/// A command that prints a value with this prefix. Its end is random, so that the value is in no script.
fn print_value(prefix: &str) -> String {
    format!("{{ printf {prefix}-; od -An -N16 -tx1 /dev/urandom | tr -d ' '; }}")
}

/// A command that prints how many values with this prefix a file has.
fn count_values(prefix: &str, file: &str) -> String {
    format!("LC_ALL=C grep -aoE '{prefix}-[0-9a-f]{{32}}' {file} | wc -l")
}

pub(crate) fn test_swap(progress: &mut Progress) {
    let cluster = Cluster::boot(&["a"]);
    let machine = cluster.machine("a");
    machine.shell("systemctl is-system-running --wait");
    // A file that is only allocated would be read as zeros, as the kernel swaps to its blocks directly.
    machine.shell("dd if=/dev/zero of=/swap bs=1M count=200 conv=fsync");
    machine.shell("chmod 600 /swap && mkswap /swap && swapon /swap");
    machine.shell(INSTALL);
    progress.step("a machine with swap boots, and the package is installed");

    machine.shell("/mnt/share/examples/images/build.sh");
    machine.shell(&format!("{} | fizz secret create password", print_value("secret")));
    machine.shell(&format!("cat >/run/compose.yaml <<'EOF'{COMPOSE}EOF"));
    machine.fizz("up -f /run/compose.yaml --wait");
    // An ordinary tmpfs has another value, which shows that the search would find the secret.
    machine.shell(&format!("{} >/run/control", print_value("control")));
    machine.shell("systemd-run -u control sh -c 'cat /run/control >/dev/shm/control; sleep 10000'");
    machine.shell("until test -s /dev/shm/control; do sleep 1; done");
    progress.step("a container has a secret");

    machine.shell(RECLAIM);
    let swapped = machine.shell("swapon --show=USED --noheadings");
    machine.shell("dd if=/swap of=/swap.copy iflag=direct bs=1M");
    let count = |prefix| machine.shell(&count_values(prefix, "/swap.copy"));
    assert_ne!(count("control"), "0", "the control value is not among {swapped} of swap");
    assert_eq!(count("secret"), "0");
    let mounted = count_values("secret", "<(fizz -p vault exec -T app cat /run/secrets/password)");
    assert_eq!(machine.shell(&mounted), "1");
    progress
        .step(&format!("{} of swap have the control value, and not the secret", swapped.trim()));
}
