//! WireGuard: whether the kernel or a userspace process can provide the device for the mesh.

use super::{Check, FactResult, Finding};

const NAME: &str = "wireguard";

/// The configured implementation of the mesh (`network.driver`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MeshMode {
    /// There is no mesh.
    Disabled,
    /// The kernel's WireGuard, or else a userspace process.
    Auto,
    /// The kernel's WireGuard.
    Kernel,
    /// A userspace process.
    Userspace,
}

/// The available implementations of WireGuard.
#[derive(Clone, Debug)]
pub struct WireguardFacts {
    /// The configured implementation.
    pub mode: MeshMode,
    /// The result of creating a device in the kernel, with the kernel's error.
    pub kernel: FactResult<Result<(), String>>,
    /// Whether a userspace process can provide a device, or why not.
    pub userspace: Result<(), String>,
}

pub(super) fn check(facts: &WireguardFacts) -> Check {
    let kernel = match (&facts.kernel, facts.mode) {
        (_, MeshMode::Disabled) => {
            return Check::new(NAME, "the mesh is disabled (`network.driver: bridge`)", vec![]);
        }
        (Err(error), MeshMode::Auto | MeshMode::Kernel) => {
            return Check::unchecked(NAME, error.clone());
        }
        (Err(_), MeshMode::Userspace) => Ok(()),
        (Ok(kernel), _) => kernel.clone(),
    };
    match (facts.mode, kernel, &facts.userspace) {
        (MeshMode::Auto | MeshMode::Kernel | MeshMode::Disabled, Ok(()), _) => {
            Check::new(NAME, "the kernel supports WireGuard", vec![])
        }
        (MeshMode::Userspace, _, Ok(())) => {
            Check::new(NAME, "userspace WireGuard is available, as configured", vec![])
        }
        (MeshMode::Auto | MeshMode::Disabled, Err(kernel_error), Ok(())) => {
            Check::new(NAME, "", vec![slow_userspace_finding(&kernel_error)])
        }
        (MeshMode::Kernel, Err(kernel_error), _) => {
            let seen =
                format!("kernel error: {kernel_error}; `network.driver: wireguard` needs it");
            let finding =
                add_install_cures(no_wireguard_finding("the kernel has no WireGuard module", seen));
            let auto_cure = "or set `network.driver: auto` for slower userspace WireGuard";
            Check::new(
                NAME,
                "",
                vec![if facts.userspace.is_ok() { finding.fix(auto_cure) } else { finding }],
            )
        }
        (MeshMode::Userspace, _, Err(userspace_error)) => {
            let finding = no_wireguard_finding(
                "userspace WireGuard is not available",
                userspace_error.clone(),
            );
            Check::new(NAME, "", vec![add_tun_cure(finding)])
        }
        (MeshMode::Auto | MeshMode::Disabled, Err(kernel_error), Err(userspace_error)) => {
            let seen = format!("kernel error: {kernel_error}; userspace error: {userspace_error}");
            Check::new(
                NAME,
                "",
                vec![add_tun_cure(add_install_cures(no_wireguard_finding(
                    "neither kernel nor userspace WireGuard is available",
                    seen,
                )))],
            )
        }
    }
}

fn no_wireguard_finding(fault: &str, seen: String) -> Finding {
    Finding::failed(fault)
        .seen(seen)
        .why("the daemon does not start in a cluster, because it never sends unencrypted traffic between nodes")
}

fn slow_userspace_finding(kernel_error: &str) -> Finding {
    add_install_cures(
        Finding::warning(
            "the kernel has no WireGuard module; using the slower userspace implementation",
        )
        .seen(format!("kernel error: {kernel_error}; /dev/net/tun is available"))
        .why("traffic between containers on different nodes uses more CPU time"),
    )
}

fn add_install_cures(finding: Finding) -> Finding {
    finding
        .fix("run `modprobe wireguard` (Linux 5.6 or newer); if it is missing, install it:")
        .fix("Debian: `apt-get install linux-image-amd64` (or `-arm64`), and reboot into it")
        .fix("Ubuntu: `apt-get install linux-modules-extra-$(uname -r)`")
        .fix("Fedora: `dnf install kernel-modules`, and reboot")
        .fix("Arch: `pacman -S linux`, and reboot")
}

fn add_tun_cure(finding: Finding) -> Finding {
    finding
        .fix("for userspace WireGuard: `modprobe tun`; in a container, add `--device /dev/net/tun`")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    fn run_check(mode: MeshMode, kernel: bool, userspace: bool) -> Check {
        let kernel = if kernel { Ok(()) } else { Err("not supported".to_owned()) };
        let userspace = if userspace { Ok(()) } else { Err("/dev/net/tun: no".to_owned()) };
        check(&WireguardFacts { mode, kernel: Ok(kernel), userspace })
    }

    #[test]
    fn the_configured_implementation_must_work() {
        use MeshMode::{Auto, Disabled, Kernel, Userspace};
        for (mode, kernel, userspace, severity) in [
            (Auto, true, false, Severity::Ok),
            (Auto, false, true, Severity::Warning),
            (Auto, false, false, Severity::Failed),
            (Kernel, true, false, Severity::Ok),
            (Kernel, false, true, Severity::Failed),
            (Kernel, false, false, Severity::Failed),
            (Userspace, false, true, Severity::Ok),
            (Userspace, true, false, Severity::Failed),
            (Disabled, false, false, Severity::Ok),
        ] {
            let check = run_check(mode, kernel, userspace);
            assert_eq!(check.severity, severity, "{mode:?} {kernel} {userspace}: {check:?}");
        }
        let no_wireguard = run_check(Auto, false, false);
        assert_eq!(no_wireguard.summary, "neither kernel nor userspace WireGuard is available");
        for text in ["modprobe wireguard", "Debian", "Ubuntu", "Fedora", "Arch", "modprobe tun"] {
            assert!(
                no_wireguard.findings[0].cure.iter().any(|cure| cure.contains(text)),
                "{text}: {no_wireguard:?}"
            );
        }
    }

    #[test]
    fn an_unknown_kernel_support_is_unchecked_if_the_kernel_may_be_used() {
        let severity = |mode| {
            let kernel = Err("only root can ask".to_owned());
            check(&WireguardFacts { mode, kernel, userspace: Ok(()) }).severity
        };
        assert_eq!(severity(MeshMode::Auto), Severity::Unchecked);
        assert_eq!(severity(MeshMode::Userspace), Severity::Ok);
        assert_eq!(severity(MeshMode::Disabled), Severity::Ok);
    }
}
