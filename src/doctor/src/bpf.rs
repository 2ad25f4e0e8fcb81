//! Checks the kernel's support for BPF, which Fizz needs for ingress. Without it, firewall rules forward the
//! connections to published ports, so all findings are warnings.

use super::{Check, FactResult, Finding};

const NAME: &str = "bpf";

/// The first kernel with tcx, which attaches programs to network devices by BPF links.
const TCX: (u32, u32) = (6, 6);

/// The kernel's support for BPF programs.
#[derive(Clone, Debug)]
pub struct BpfFacts {
    /// The result of creating a map by bpf(2), with the kernel's error.
    pub map_creation: FactResult<Result<(), String>>,
    /// The kernel's release, such as `6.1.0-18-amd64`.
    pub kernel_release: String,
    /// Whether the kernel describes its types by BTF (`/sys/kernel/btf/vmlinux`).
    pub has_btf: bool,
    /// Whether a BPF file system is mounted at `/sys/fs/bpf`, to pin maps and programs.
    pub has_bpffs: bool,
    /// The kernel's lockdown mode (`none`, `integrity` or `confidentiality`), if it has one.
    pub lockdown: Option<String>,
    /// Why this node's ingress has fallen back to firewall rules, if it has.
    pub ingress_degraded: Option<String>,
}

pub(super) fn check(facts: &BpfFacts) -> Check {
    let map_creation = match &facts.map_creation {
        Ok(map_creation) => map_creation,
        Err(error) => return Check::unchecked(NAME, error.clone()),
    };
    let mut findings = vec![];
    if let Err(error) = map_creation {
        findings.push(no_bpf_finding(error));
    }
    if let Some(reason) = &facts.ingress_degraded {
        let finding = Finding::warning("this node's published ports are not handled by BPF")
            .seen(reason)
            .fix("fix this error and restart fizz; `fizz ingress ls` lists the affected nodes");
        findings.push(add_impact(finding));
    }
    if facts.lockdown.as_deref() == Some("confidentiality") {
        let finding = Finding::warning("kernel lockdown prevents BPF from reading kernel memory")
            .seen("/sys/kernel/security/lockdown is `confidentiality`")
            .fix("boot with `lockdown=integrity`");
        findings.push(add_impact(finding));
    }
    if !facts.has_btf {
        let finding = Finding::warning("the kernel has no BTF type information")
            .seen("/sys/kernel/btf/vmlinux does not exist")
            .fix("use a distribution kernel, or build yours with CONFIG_DEBUG_INFO_BTF=y");
        findings.push(add_impact(finding));
    }
    if !facts.has_bpffs {
        let finding = Finding::warning("/sys/fs/bpf is not mounted")
            .seen("no bpf file system is mounted at /sys/fs/bpf")
            .fix("run `mount -t bpf bpf /sys/fs/bpf`; systemd does this at boot");
        findings.push(add_impact(finding));
    }
    let release = &facts.kernel_release;
    let attach_point = attach_point(&facts.kernel_release);
    Check::new(
        NAME,
        format!("Linux {release} supports BPF, BTF and pinning; hook: {attach_point}"),
        findings,
    )
}

/// The point at which programs are attached to a device.
fn attach_point(release: &str) -> &'static str {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit());
    let mut next_number = || numbers.next().and_then(|digits| digits.parse::<u32>().ok());
    match (next_number(), next_number()) {
        (Some(major), Some(minor)) if (major, minor) >= TCX => "tcx",
        (_, _) => "clsact (tcx needs Linux 6.6)",
    }
}

fn no_bpf_finding(error: &str) -> Finding {
    let finding = Finding::warning("the kernel does not accept BPF programs")
        .seen(format!("bpf(BPF_MAP_CREATE) failed: {error}"))
        .fix("use a kernel with CONFIG_BPF_SYSCALL=y, such as any distribution kernel");
    add_impact(finding.fix(
        "in a container, run with CAP_BPF, CAP_NET_ADMIN and a seccomp profile that allows bpf(2)",
    ))
}

fn add_impact(finding: Finding) -> Finding {
    finding.why("published ports use the firewall, which is slower and hides client addresses")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    type Change = fn(&mut BpfFacts);

    fn facts() -> BpfFacts {
        BpfFacts {
            map_creation: Ok(Ok(())),
            kernel_release: "6.18.5".to_owned(),
            has_btf: true,
            has_bpffs: true,
            lockdown: Some("none".to_owned()),
            ingress_degraded: None,
        }
    }

    #[test]
    fn each_missing_feature_is_a_warning() {
        assert_eq!(
            check(&facts()).summary,
            "Linux 6.18.5 supports BPF, BTF and pinning; hook: tcx"
        );
        let cases: [(Change, &str); 5] = [
            (
                |facts| facts.map_creation = Ok(Err("EPERM".to_owned())),
                "the kernel does not accept BPF programs",
            ),
            (
                |facts| facts.ingress_degraded = Some("EPERM".to_owned()),
                "this node's published ports are not handled by BPF",
            ),
            (|facts| facts.has_btf = false, "the kernel has no BTF type information"),
            (|facts| facts.has_bpffs = false, "/sys/fs/bpf is not mounted"),
            (
                |facts| facts.lockdown = Some("confidentiality".to_owned()),
                "kernel lockdown prevents BPF from reading kernel memory",
            ),
        ];
        for (change, fault) in cases {
            let mut facts = facts();
            change(&mut facts);
            let check = check(&facts);
            assert_eq!((check.severity, check.summary.as_str()), (Severity::Warning, fault));
        }
        let unchecked = BpfFacts { map_creation: Err("only root".to_owned()), ..facts() };
        assert_eq!(check(&unchecked).severity, Severity::Unchecked);
    }

    #[test]
    fn the_attach_point_follows_the_kernels_release() {
        assert_eq!(attach_point("6.6.0-rc1"), "tcx");
        assert_eq!(attach_point("10.0"), "tcx");
        assert!(attach_point("6.5.13-amd64").starts_with("clsact"));
        assert!(attach_point("5.15").starts_with("clsact"));
        assert!(attach_point("strange").starts_with("clsact"));
    }
}
