//! Makes the C library's allocator return freed memory to the kernel (mallopt(3), malloc_trim(3)).
//!
//! Once a large block has been freed, glibc by default keeps up to twice its size in each arena for good. The daemon frees
//! such blocks when it has loaded its eBPF programs, for which it parses all types of the kernel.

use std::time::Duration;

#[cfg(target_env = "gnu")]
use nix::libc;
use tokio::time::sleep;

use crate::activity::Activity;

/// When the free pages are returned: once the state is read and reconciled, and then at an interval.
const FIRST_RELEASE_DELAY: Duration = Duration::from_secs(3);
const RELEASE_INTERVAL: Duration = Duration::from_secs(60);

/// The size from which a block has its own mapping, and the free memory that an arena may keep at its end.
#[cfg(target_env = "gnu")]
const THRESHOLD_BYTES: libc::c_int = 1024 * 1024;

/// Fixes the thresholds that glibc would otherwise raise.
pub(crate) fn configure() {
    #[cfg(target_env = "gnu")]
    for parameter in [libc::M_MMAP_THRESHOLD, libc::M_TRIM_THRESHOLD] {
        // SAFETY: the call takes only numbers, and locks the allocator.
        unsafe { libc::mallopt(parameter, THRESHOLD_BYTES) };
    }
}

/// Returns free pages until the daemon stops.
pub(crate) async fn release_periodically(activity: Activity) {
    sleep(FIRST_RELEASE_DELAY).await;
    loop {
        activity.run(async { release_free_memory() }).await;
        sleep(RELEASE_INTERVAL).await;
    }
}

/// Returns the free pages between blocks that are in use.
pub(crate) fn release_free_memory() {
    #[cfg(target_env = "gnu")]
    // SAFETY: the call takes only a number, and locks the allocator.
    unsafe {
        libc::malloc_trim(0);
    }
}
