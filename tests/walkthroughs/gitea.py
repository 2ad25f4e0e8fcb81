"""A real Gitea at git.example.com, as the forge and as the identity provider."""

import json
import shlex

from internet import add_host, start_server
from machines import Machines

HOST = "git.example.com"
PASSWORD = "password-of-all"
# It runs as root, as everything in a lab does.
CONFIG = """
RUN_USER = root
I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
[server]
PROTOCOL = https
HTTP_ADDR = {address}
HTTP_PORT = 443
ROOT_URL = https://{host}/
LOCAL_ROOT_URL = https://{host}/
CERT_FILE = {keys}/tls.pem
KEY_FILE = {keys}/tls.key
OFFLINE_MODE = true
DISABLE_SSH = true
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
[cron.update_checker]
ENABLED = false
"""


class Gitea:
    def __init__(self, machines: Machines, administrator: str, *members: str) -> None:
        """Starts it with these users, who are the owners of the organization `team`."""
        self.machines = machines
        self.administrator = administrator
        folder = machines.disk(machines.internet) / "gitea"
        (folder / "data").mkdir(parents=True)
        (folder / "app.ini").write_text(CONFIG.format(address=add_host(machines, HOST), host=HOST, keys=machines.dir))
        program = f"{machines.tools.prefix('gitea')}/bin/gitea -w {folder} -c {folder}/app.ini"
        machines.shell(machines.internet, f"{program} migrate")
        for user in (administrator, *members):
            account = f"--username {user} --password {PASSWORD} --email {user}@example.com --must-change-password=false"
            machines.shell(machines.internet, f"{program} admin user create {account}")
        start_server(machines, HOST, f"{program} web")
        self.request("POST", "orgs", {"username": "team"})
        owners = self.request("GET", "orgs/team/teams")[0]["id"]
        for user in members:
            self.request("PUT", f"teams/{owners}/members/{user}")

    def request(self, method: str, path: str, body: object = None):
        curl = f"curl -sS --fail-with-body -u {self.administrator}:{PASSWORD} -X {method}"
        data = f"--json {shlex.quote(json.dumps(body))}" if body else ""
        response = self.machines.shell(self.machines.internet, f"{curl} {data} https://{HOST}/api/v1/{path}")
        return json.loads(response or "null")

    def let_git_push_as(self, user: str) -> None:
        settings = {
            "user.name": user,
            "user.email": f"{user}@example.com",
            "credential.helper": f"!echo username={user}; echo password={PASSWORD} #",
        }
        for name, value in settings.items():
            self.machines.shell(self.machines.internet, f"git config --global {name} {shlex.quote(value)}")
