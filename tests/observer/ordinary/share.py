"""A network file system that every node has mounted. It is SSHFS, because many kernels of test machines have no other."""

import os
import socket
import subprocess
from pathlib import Path

from image import find_program
from judge import Judge
from lab import NODES, Lab
from programs import LabError

# A lab with its own disks has a mount namespace, so nobody else sees the mount, and it ends with the run.
MOUNT = Path("/mnt")
SERVER = "/usr/lib/openssh/sftp-server"


def mount_share(lab: Lab, judge: Judge) -> None:
    export = lab.dir / "export"
    export.mkdir()
    client = (find_program("sshfs"), "-f", "-o", "passive,dir_cache=no,allow_other", f":{export}", MOUNT)

    def serve() -> None:
        client_end, server_end = socket.socketpair()
        with client_end, server_end:
            server = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", SERVER], stdin=server_end, stdout=server_end)
            sshfs = subprocess.Popen(client, stdin=client_end, stdout=client_end, stderr=subprocess.DEVNULL)
        judge.ended.wait()
        for process in (sshfs, server):
            process.terminate()
            process.wait()

    (export / "README").touch()
    judge.spawn(serve)
    if not judge.wait(lambda: os.path.exists(MOUNT / "README")):
        raise LabError(f"sshfs does not mount {export}")
    # A node gets its mounts when it boots.
    lab.power_off(*NODES)
    lab.boot(*NODES)
