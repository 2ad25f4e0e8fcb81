# The AppArmor profile of containers under containerd. It restricts what Docker's default profile restricts.
profile fizz-default flags=(attach_disconnected,mediate_deleted) {
  capability,
  file,
  network,
  unix,
  umount,
  deny mount,
  deny network alg,

  # The container's processes may signal and trace each other. The host and the OCI runtimes may signal them.
  signal (send,receive) peer=fizz-default,
  ptrace (trace,tracedby,read,readby) peer=fizz-default,
  signal (receive) peer=unconfined,
  signal (receive) peer={runc,crun},

  # In /proc, only the directories of processes and the limits of shared memory are writable.
  deny /proc/* w,
  deny /proc/[^0-9s]*/** w,
  deny /proc/s[^y]*/** w,
  deny /proc/sys?*/** w,
  deny /proc/sys/[^k]** w,
  deny /proc/sys/kernel/{[^s],s[^h],sh[^m]}** w,
  deny /proc/{kcore,sysrq-trigger} rwklx,

  # In /sys, only the control groups are writable.
  deny /sys/{[^f],f[^s]}*/** wklx,
  deny /sys/fs/{[^c],c[^g],cg[^r]}*/** wklx,
  deny /sys/{firmware,kernel/security,devices/virtual/powercap}/** rwklx,
}
