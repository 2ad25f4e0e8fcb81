//! NFS and CIFS volumes that the kernel mounts: containers wait while their servers are away, and then write to them.
//! The servers are NFS-Ganesha and Samba on this machine, at the address of the switch.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use serde_json::Value;

use crate::{
    Progress,
    cluster::{Cluster, wait_until},
    machine::Machine,
    package::INSTALL,
};

/// Each service has a volume of its own name, and appends a line to a file there when it starts.
const COMPOSE: &str = "
name: shop
x-writer: &writer
  image: fizz-examples/base:1
  command: [sh, -c, 'echo started >>/data/log; exec sleep 10000']
  stop_signal: SIGKILL
services:
  nfs: {<<: *writer, volumes: ['nfs:/data']}
  cifs: {<<: *writer, volumes: ['cifs:/data']}
volumes:
  nfs: {driver_opts: {type: nfs, o: 'addr=192.0.2.254,nfsvers=4', device: ':/export'}}
  cifs: {driver_opts: {type: cifs, o: 'addr=192.0.2.254,username=root,password=hunter2', device: //192.0.2.254/export}}
";

/// Each service, with its protocol as Fizz names it and its file system as the kernel does.
const SERVICES: [(&str, &str, &str); 2] = [("nfs", "NFS", "nfs4"), ("cifs", "CIFS", "cifs")];

/// Exports the folders `nfs` and `cifs` of the current directory. The servers keep their state in a `/run` of their own.
const SERVE: &str = r#"
set -e
mount -t tmpfs run /run
mkdir -p nfs cifs /run/samba
cat >/run/smb.conf <<END
[global]
$(printf '%s = /run/samba\n' 'private dir' {lock,state,cache,pid}' directory' 'ncalrpc dir')
[export]
path = $PWD/cifs
read only = no
END
printf 'hunter2\nhunter2\n' | smbpasswd -c /run/smb.conf -s -a root
smbd -s /run/smb.conf -l /run/samba
cat >/run/ganesha.conf <<END
NFS_CORE_PARAM { Protocols = 4; Enable_NLM = false; Enable_RQUOTA = false; }
NFSV4 { Graceless = true; RecoveryRoot = /run; }
EXPORT { Export_Id = 1; Path = $PWD/nfs; Pseudo = /export; Access_Type = RW; Squash = None; FSAL { Name = VFS; } }
END
exec ganesha.nfsd -F -f /run/ganesha.conf -L /run/ganesha.log -p /run/ganesha.pid
"#;

/// The file servers, in a process namespace that ends when this is dropped.
struct Servers(Child);

impl Servers {
    fn start(folder: &Path) -> Self {
        let mut command = Command::new("setpriv");
        command.args("--pdeathsig=KILL unshare --mount --pid --kill-child bash -c".split(' '));
        Self(command.arg(SERVE).current_dir(folder).stdin(Stdio::null()).spawn().unwrap())
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

pub(crate) fn test_network_volumes(progress: &mut Progress) {
    let cluster = Cluster::boot(&["a"]);
    let machine = cluster.machine("a");
    machine.shell("systemctl is-system-running --wait");
    machine.shell(INSTALL);
    machine.shell("/mnt/share/examples/images/build.sh");
    progress.step("a machine boots, and the package is installed");

    machine.shell(&format!("cat >/run/compose.yaml <<'EOF'{COMPOSE}EOF"));
    machine.shell("systemd-run -u up fizz up -f /run/compose.yaml -d");
    for (service, protocol, _) in SERVICES {
        let reason = format!(
            "waiting for {protocol} server 192.0.2.254 of volume shop_{service}: connection refused"
        );
        wait_until(&reason, || {
            let container = container(machine, service);
            container["state"] == "pending" && container["reason"] == reason
        });
    }
    assert_eq!(mounts(machine), "");
    progress.step("containers wait for their servers, and say so");

    let folder = PathBuf::from(env::var_os("FIZZ_VM_WORK").unwrap());
    let _servers = Servers::start(&folder);
    for (service, _, file_system) in SERVICES {
        wait_until(&format!("{service} runs"), || {
            container(machine, service)["state"] == "running"
        });
        let log = folder.join(service).join("log");
        wait_until(&format!("the server has the line of {service}"), || {
            fs::read_to_string(&log).is_ok_and(|text| text == "started\n")
        });
        let mount = machine.fizz(&format!("-p shop exec -T {service} grep /data /proc/mounts"));
        assert!(mount.contains(&format!(" /data {file_system} rw,")), "{mount}");
    }
    progress.step("they start when the servers answer, and write through the kernel's mounts");

    machine.fizz("-p shop down --volumes");
    assert_eq!(mounts(machine), "");
    for (service, ..) in SERVICES {
        assert_eq!(fs::read_to_string(folder.join(service).join("log")).unwrap(), "started\n");
    }
    progress.step("removing the volumes unmounts them, and leaves the files on the servers");
}

/// The container of a service, or `null` while the project is not deployed.
fn container(machine: &Machine, service: &str) -> Value {
    let output = machine.run(&format!("fizz -p shop ps -a {service} -o json"));
    serde_json::from_str::<Value>(&output.stdout).unwrap_or_default()[0].clone()
}

/// The machine's mounts of NFS and CIFS, one on each line.
fn mounts(machine: &Machine) -> String {
    machine.shell("awk '$3 ~ /^(nfs4?|cifs)$/' /proc/mounts")
}
