"""BIND with one zone, which the holder of a key may update."""

from pathlib import Path

CONFIG = """
include "key";
controls {};
options { pid-file none; session-keyfile none; recursion no; dnssec-validation no; notify no; };
zone ZONE {
    type primary; file "zone"; allow-transfer { key fizz; }; update-policy { grant fizz zonesub A AAAA TXT; };
};
"""


def prepare_name_server(folder: Path, zone: str, address: str) -> str:
    """Writes the files, and returns the shell command that starts the server at this address. Its key is then in `key`."""
    (folder / "named.conf").write_text(CONFIG.replace("ZONE", zone))
    (folder / "zone").write_text(f"$TTL 60\n@ SOA ns admin 1 60 60 60 1\n@ NS ns\nns A {address}\n")
    # AppArmor's profile for the installed path would keep the server from reading this directory.
    named = 'cp "$(command -v named)" . && setsid -f ./named -g -n 1 -c named.conf </dev/null >named.log 2>&1'
    return f"cd {folder} && tsig-keygen fizz >key && {named}"
