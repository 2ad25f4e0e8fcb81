//! The scheduling priority of the event loop's thread (sched(7)).
//!
//! The loop answers the probes of other nodes. If it waited for a processor behind everything else on an overloaded
//! machine, they would declare this node dead and start its containers a second time.

use std::io;

use nix::libc;

/// About nine times the share of a thread with the default of 0.
const NICE: i32 = -10;

/// Raises the priority of the calling thread, unless an administrator has chosen one. Threads and processes that it
/// starts get the default. It needs `CAP_SYS_NICE`.
pub(crate) fn raise_for_thread() -> io::Result<()> {
    // SAFETY: the call takes only a number.
    if unsafe { libc::sched_getscheduler(0) } != libc::SCHED_OTHER || nice_of_thread() != 0 {
        return Ok(());
    }
    let attributes = libc::sched_attr {
        size: size_of::<libc::sched_attr>() as u32,
        sched_policy: libc::SCHED_OTHER as u32,
        sched_flags: libc::SCHED_FLAG_RESET_ON_FORK as u64,
        sched_nice: NICE,
        sched_priority: 0,
        sched_runtime: 0,
        sched_deadline: 0,
        sched_period: 0,
    };
    // SAFETY: the kernel only reads the structure, whose size is in its first field.
    match unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

fn nice_of_thread() -> i32 {
    // SAFETY: the call takes only numbers. It can't fail for the calling thread.
    unsafe { libc::getpriority(libc::PRIO_PROCESS, 0) }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    /// The nice values of a thread that raises its priority from this one, and of a thread that it then starts.
    fn raised_from(nice: i32) -> (i32, i32) {
        let raise = move || {
            // SAFETY: the call takes only numbers.
            let status = unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, nice) };
            assert_eq!(status, 0, "this test needs root");
            raise_for_thread().unwrap();
            (nice_of_thread(), thread::spawn(nice_of_thread).join().unwrap())
        };
        thread::spawn(raise).join().unwrap()
    }

    #[test]
    fn only_the_calling_thread_is_raised_and_only_from_the_default() {
        assert_eq!([raised_from(0), raised_from(5)], [(NICE, 0), (5, 5)]);
    }
}
