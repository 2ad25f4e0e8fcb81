//! A machine with swap and the packaged unit: a secret does not reach the disk when the kernel swaps out all it can.

use crate::{Progress, cluster::Cluster, package::INSTALL};

/// The container mounts the secret and does not read it, as its own memory may be swapped out.
const COMPOSE: &str = "
name: vault
services:
  app: {image: 'fizz-examples/base:1', command: [sleep, '10000'], secrets: [password]}
secrets: {password: {external: true}}
";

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
    machine.shell("fallocate -l 400M /swap && chmod 600 /swap && mkswap /swap && swapon /swap");
    machine.shell(INSTALL);
    progress.step("a machine with swap boots, and the package is installed");

    machine.shell("/mnt/share/examples/images/build.sh");
    machine.shell(&format!("{} | fizz secret create password", print_value("secret")));
    machine.shell(&format!("cat >/run/compose.yaml <<'EOF'{COMPOSE}EOF"));
    machine.fizz("up -f /run/compose.yaml --wait");
    // An ordinary tmpfs has another value, which shows that the search would find the secret.
    machine.shell(&format!("{} >/dev/shm/control", print_value("control")));
    progress.step("a container has a secret");

    // The write fails, as the kernel cannot reclaim that much.
    machine.shell("for _ in 1 2 3; do echo 2G >/sys/fs/cgroup/memory.reclaim; done; sync");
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
