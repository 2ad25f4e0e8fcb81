"""Stand-ins for Docker Hub, S3, a Git server and Let's Encrypt, under the pages' names for them. They end with the lab."""

import json
import sys
from pathlib import Path

import git_http
from bind import prepare_name_server
from images import create_image
from machines import HOSTS, Machines, wait_until
from page import CHECKOUT
from s3 import prepare_server

S3_HOST = "s3.example.com"


def serve_images(machines: Machines, *images: str) -> None:
    """Starts a registry with these images. All pages share its storage, so that each image is made once."""
    storage = machines.work / "registry"
    address = add_host(machines, "registry-1.docker.io")
    tls = {"certificate": f"{machines.dir}/tls.pem", "key": f"{machines.dir}/tls.key"}
    settings = {
        "version": "0.1",
        "storage": {"filesystem": {"rootdirectory": str(storage)}},
        "http": {"addr": f"{address}:443", "tls": tls},
    }
    machines.write(machines.internet, "registry.json", json.dumps(settings))
    start_server(machines, "registry-1.docker.io", "docker-registry serve registry.json")
    # Docker keeps /etc/hosts in memory for a few seconds.
    for node in machines.machines:
        pull = lambda: machines.shell(node, "docker pull absent 2>&1", check=False)
        wait_until(f"Docker on {node} reaches the registry", lambda: "manifest unknown" in pull())
    for image in images:
        repository, tag = (image if "/" in image else f"library/{image}").split(":")
        if not (storage / "docker/registry/v2/repositories" / repository / "_manifests/tags" / tag).exists():
            create_image(machines, machines.internet, image)
            machines.shell(machines.internet, f"docker push --quiet {image}")


def serve_bucket(machines: Machines) -> None:
    """Starts S3 with the bucket `backups`."""
    buckets = machines.disk(machines.internet) / "s3"
    listener = f"{add_host(machines, S3_HOST)}:443"
    start_server(machines, S3_HOST, prepare_server(machines.tools, buckets, listener, machines.dir))


def serve_repository(machines: Machines, path: str) -> None:
    """Starts git.example.com with an empty repository, to which anybody can push."""
    host = "git.example.com"
    folder = machines.disk(machines.internet) / "git"
    machines.shell(machines.internet, f"git init --bare --initial-branch main {folder / path}")
    machines.shell(machines.internet, f"git -C {folder / path} config http.receivepack true")
    keys = f"{machines.dir}/tls.pem {machines.dir}/tls.key"
    start_server(machines, host, f"{sys.executable} {git_http.__file__} {folder} {add_host(machines, host)} {keys}")


def serve_zone(machines: Machines) -> Path:
    """Starts ns.example.com for the zone example.com, and returns the file with the key for its updates."""
    folder, address = machines.dir / "bind", machines.address(machines.internet)
    folder.mkdir()
    machines.resolve("ns.example.com", address)
    machines.shell(machines.internet, prepare_name_server(folder, "example.com", address))
    wait_until("BIND responds", lambda: machines.shell("a", f"dig +short @{address} ns.example.com", check=False) == address)
    return folder / "key"


def serve_certificates(machines: Machines, site: str, site_address: str, uses_zone: bool = False) -> None:
    """Starts Pebble, with its directory at the URL of Let's Encrypt's, and points the site's name at an address.

    With `uses_zone`, Pebble looks names up at the server of `serve_zone`.
    """
    host = "acme-v02.api.letsencrypt.org"
    pebble = machines.dir / "pebble"
    address = add_host(machines, host)
    machines.resolve(site, site_address)
    resolver = f"DNS_SERVER={machines.address(machines.internet)}:53 " if uses_zone else ""
    machines.shell(machines.internet, f"{resolver}{CHECKOUT}/examples/site/pebble.sh {pebble} {address} {site_address}")
    machines.trust(pebble / "server.pem")
    machines.trust(pebble / "root.pem")
    machines.shell(machines.internet, f"curl -fsS -o directory https://{address}:14000/dir")
    keys = f"-cert {machines.dir}/tls.pem -key {machines.dir}/tls.key"
    start_server(machines, host, f"openssl s_server -WWW -accept {address}:443 {keys}")


def add_host(machines: Machines, host: str) -> str:
    """Gives a name an address of its own, as each server needs port 443."""
    own = machines.address(machines.internet)
    address = host_address(machines, host)
    interface = json.loads(machines.shell(machines.internet, f"ip -json -oneline address show to {own}"))
    device = next(it["dev"] for link in interface for it in link["addr_info"] if it)
    machines.shell(machines.internet, f"ip address add {address}/32 dev {device}")
    machines.resolve(host, address)
    return address


def host_address(machines: Machines, host: str) -> str:
    return f"{machines.address(machines.internet).rpartition('.')[0]}.{210 + HOSTS.index(host)}"


def start_server(machines: Machines, host: str, command: str) -> None:
    machines.shell(machines.internet, f"setsid -f {command} >{machines.dir}/{host}.log 2>&1")
    probe = f"curl -s -o /dev/null -w '%{{http_code}}' https://{host}/"
    wait_until(f"{host} responds", lambda: machines.shell("a", probe, check=False) != "000")
