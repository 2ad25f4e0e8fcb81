//! The seccomp profile of a container that specifies none. It allows the same system calls as Docker's default profile,
//! so that what runs on one runtime runs on the other. All others fail with `EPERM`.

use nix::libc;
use serde_json::{Value, json};

const ALLOWED: &str = include_str!("allowed_syscalls.txt");

/// Further system calls for a container that has a capability.
const BY_CAPABILITY: [(&str, &str); 14] = [
    ("CAP_BPF", "bpf"),
    ("CAP_DAC_READ_SEARCH", "open_by_handle_at"),
    ("CAP_PERFMON", "perf_event_open"),
    ("CAP_SYSLOG", "syslog"),
    (
        ADMIN,
        "clone clone3 setns unshare sethostname setdomainname mount umount umount2 fsconfig fsmount fsopen fspick \
         mount_setattr move_mount open_tree quotactl quotactl_fd fanotify_init bpf perf_event_open lookup_dcookie \
         syslog lsm_get_self_attr lsm_list_modules lsm_set_self_attr",
    ),
    ("CAP_SYS_BOOT", "reboot"),
    ("CAP_SYS_CHROOT", "chroot"),
    ("CAP_SYS_MODULE", "init_module finit_module delete_module"),
    ("CAP_SYS_NICE", "mbind get_mempolicy set_mempolicy set_mempolicy_home_node"),
    ("CAP_SYS_PACCT", "acct"),
    ("CAP_SYS_PTRACE", "kcmp pidfd_getfd process_madvise"),
    ("CAP_SYS_RAWIO", "ioperm iopl"),
    ("CAP_SYS_TIME", "clock_settime clock_settime64 settimeofday stime"),
    ("CAP_SYS_TTY_CONFIG", "vhangup"),
];

const ADMIN: &str = "CAP_SYS_ADMIN";

/// The arguments of personality(2) that weaken no protection: Linux and 32-bit Linux, each also with `UNAME26`, and the
/// query.
const PERSONALITIES: [u32; 5] = [0, 0x8, 0x2_0000, 0x2_0008, u32::MAX];

/// The flags of clone(2) that create namespaces.
const NEW_NAMESPACES: i32 = libc::CLONE_NEWCGROUP
    | libc::CLONE_NEWIPC
    | libc::CLONE_NEWNET
    | libc::CLONE_NEWNS
    | libc::CLONE_NEWPID
    | libc::CLONE_NEWUSER
    | libc::CLONE_NEWUTS;

/// The field `linux.seccomp` for a process with these capabilities.
pub(super) fn profile(capabilities: &[&str]) -> Value {
    let granted = BY_CAPABILITY.iter().filter(|(capability, _)| capabilities.contains(capability));
    let lines = ALLOWED.lines().filter(|line| !line.starts_with('#'));
    let names = lines.chain(granted.map(|(_, names)| *names)).flat_map(str::split_whitespace);
    let mut rules = vec![json!({"names": names.collect::<Vec<_>>(), "action": "SCMP_ACT_ALLOW"})];
    // All address families but two: the kernel's cryptography, and the hypervisor's sockets, which have no namespaces.
    rules.extend([
        allow_if("socket", "SCMP_CMP_LT", libc::AF_ALG),
        allow_if("socket", "SCMP_CMP_EQ", libc::AF_NFC),
        allow_if("socket", "SCMP_CMP_GT", libc::AF_VSOCK),
    ]);
    rules.extend(PERSONALITIES.map(|value| allow_if("personality", "SCMP_CMP_EQ", value)));
    if !capabilities.contains(&ADMIN) {
        // The value is the mask, and the masked argument must be 0.
        rules.push(allow_if("clone", "SCMP_CMP_MASKED_EQ", NEW_NAMESPACES));
        // A filter cannot read the flags of `clone3`. With this error, C libraries use `clone` instead.
        rules.push(
            json!({"names": ["clone3"], "action": "SCMP_ACT_ERRNO", "errnoRet": libc::ENOSYS}),
        );
    }
    let architectures: &[&str] = if cfg!(target_arch = "aarch64") {
        &["SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM"]
    } else {
        &["SCMP_ARCH_X86_64", "SCMP_ARCH_X86", "SCMP_ARCH_X32"]
    };
    json!({
        "defaultAction": "SCMP_ACT_ERRNO", "defaultErrnoRet": libc::EPERM,
        "architectures": architectures, "syscalls": rules,
    })
}

/// A rule that allows a system call if its first argument passes a comparison.
fn allow_if(name: &str, comparison: &str, value: impl Into<i64>) -> Value {
    let argument = json!({"index": 0, "op": comparison, "value": value.into()});
    json!({"names": [name], "action": "SCMP_ACT_ALLOW", "args": [argument]})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dangerous_calls_need_a_capability_or_are_never_allowed() {
        let allows = |capabilities: &[&str], name: &str| {
            profile(capabilities)["syscalls"][0]["names"].as_array().unwrap().contains(&json!(name))
        };
        assert!(allows(&[], "read") && !allows(&[], "unshare") && allows(&[ADMIN], "unshare"));
        let all = BY_CAPABILITY.map(|(capability, _)| capability);
        for name in ["keyctl", "io_uring_setup", "userfaultfd", "kexec_load", "socket", "#"] {
            assert!(!allows(&all, name), "{name}");
        }
    }
}
