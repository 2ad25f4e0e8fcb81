"""Stand-ins for the image debian:13-slim and for Debian's archive, so that a Dockerfile can install packages in a lab."""

import re
import shutil
from pathlib import Path

from lab import execute
from machines import Machines, wait_until
from tools import MissingTool

IMAGE = "debian:13-slim"
ARCHIVE_PORT = 8081
# The slim image has no documentation, and starts no services.
EXCLUDED = ("doc", "info", "locale", "man")
NO_SERVICES = 'printf "#!/bin/sh\\nexit 101\\n" >"$1/usr/sbin/policy-rc.d" && chmod +x "$1/usr/sbin/policy-rc.d"'


def install_arguments(dockerfile: Path) -> list[str]:
    """The arguments of each `apt-get install`, without the build's variables."""
    text = re.sub(r"\\\n|\$\w+|^#.*", " ", dockerfile.read_text(), flags=re.M)
    return re.findall(r"apt-get install ([^&;\n]+)", text)


def serve_debian(machines: Machines, *dockerfiles: Path) -> None:
    """Pushes the image to the registry, and serves the packages that Dockerfiles install, with their dependencies."""
    if not (shutil.which("mmdebstrap") and shutil.which("dpkg-scanpackages")):
        raise MissingTool("it needs the packages mmdebstrap and dpkg-dev")
    host = machines.internet
    archive = machines.disk(host) / "debian"
    root = machines.disk(host) / "debian.tar"
    url = f"http://{machines.address(host)}:{ARCHIVE_PORT}"
    archive.mkdir()
    installs = [arguments for dockerfile in dockerfiles for arguments in install_arguments(dockerfile)]
    hooks = [
        *(f'chroot "$1" apt-get install --download-only {arguments}' for arguments in installs),
        f'mv "$1"/var/cache/apt/archives/*.deb {archive}',
        f'echo "deb [trusted=yes] {url} ./" >"$1/etc/apt/sources.list"',
        NO_SERVICES,
    ]
    options = [f"--customize-hook={hook}" for hook in hooks]
    options += [f"--dpkgopt=path-exclude=/usr/share/{name}/*" for name in EXCLUDED]
    execute("mmdebstrap", "--variant=minbase", *options, "trixie", root, "http://deb.debian.org/debian")
    machines.shell(host, f"cd {archive} && dpkg-scanpackages . >Packages && busybox httpd -p {ARCHIVE_PORT}")
    wait_until("the archive responds", lambda: machines.shell("a", f"curl -fsI {url}/Packages", check=False))
    path = "ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
    machines.shell(host, f"docker import --change '{path}' {root} {IMAGE} && docker push --quiet {IMAGE}")
