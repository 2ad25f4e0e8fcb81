"""The steps that treat the site's members as one database, where the shop has one volume."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from installation import RECOVERY_SECONDS
from judge import Violation, stretched
from steps.backups import BACKUP_LAG_SECONDS, back_up, restore_and_check, restore_backup, stop_database
from steps.backups import wait_for_scheduled_backup
from steps.services import scale
from table import step
from truth import OUTAGE_SECONDS, REPORT_SECONDS

from .project import MEMBERS
from .site import Site

# Long enough for a command that does not wait to have stopped a member.
STOP_SECONDS = 20


@step(3, on="site", needs=("volume revert",))
def revert(site: Site) -> None:
    """Undoes a restore."""
    snapshot = back_up(site)
    site.take_orders()
    replaced = site.ledger.contents_since(time.time())
    site.plan_outage()
    restore_backup(site, snapshot, "--stop")
    replaced = replaced.completed_now()
    site.settles()
    site.take_orders()
    with site.exposed(), site.ledger.returning_to(replaced):
        site.fizz.must("volume", "revert", "--yes", site.volume)
    site.expect_version()


@step(1.5, on="site")
def delete_files(site: Site) -> None:
    """The files of all members are deleted."""
    snapshot = back_up(site)
    stop_database(site)
    for volume in site.cluster.volumes():
        if site.cluster.is_data(volume["name"]):
            site.lab.act_on(volume["node_name"], "find", volume["mountpoint"], "-mindepth", "1", "-delete")
    restore_and_check(site, snapshot, "command")


@step(1.5, on="site", replicas=("1", "2"))
def scale_members(site: Site, replicas: str) -> None:
    """A single member can't commit without a standby. The status must blame the database, not only the route."""
    site.plan_outage()
    with site.exposed():
        scale(site, "db", int(replicas))
    now = time.time()
    if not site.judge.wait(lambda: site.customer.is_served(now), stretched(OUTAGE_SECONDS)):
        site.truth.expect_kind("no_primary", f"no commit succeeds with {replicas} of {MEMBERS} members")
    scale(site, "db", MEMBERS)
    # The outage that the operator has caused lasts until a standby has connected.
    now = time.time()
    if not site.judge.wait(lambda: site.customer.is_served(now), stretched(RECOVERY_SECONDS)):
        raise Violation(4, f"no commit succeeds with {MEMBERS} members again; {site.status()}")


@step(1.5, on="site", then=("nothing", "backup", "stop"))
def stale_standby(site: Site, then: str) -> None:
    """The first member, which Fizz prefers for backups, keeps running but no longer replicates."""
    if site.member_on(site.nodes["primary"]) == 1:
        site.fizz.must("restart", "--index", "1", "db")
        site.settles()
    stale, working = sorted((site.nodes["standby"], site.nodes["other"]), key=site.member_on)
    snapshot = None
    began = time.time()
    with replication_blocked(site, stale):
        is_reported = site.truth.reports_problem()
        if then == "backup":
            # Only then does the frozen data lack rows that a backup must have.
            site.judge.sleep(max(0, began + BACKUP_LAG_SECONDS + STOP_SECONDS - time.time()))
            snapshot = wait_for_scheduled_backup(site, lacks_member=True)
        if then == "stop":
            try_to_stop(site, working)
    if then == "stop":
        site.insist(lambda: site.fizz.must("start", "db"))
    site.settles()
    if snapshot:
        restore_and_check(site, snapshot, "option")
    if not is_reported:
        raise Violation(3, f"the standby on {stale} did not replicate for {REPORT_SECONDS} s, and status had no problem")


def try_to_stop(site: Site, node: str) -> None:
    result = site.fizz.attempt("stop", "--index", site.member_on(node), "db", seconds=stretched(STOP_SECONDS))
    if node not in site.database_nodes():
        raise Violation(5, f"Fizz has stopped the only standby that replicates: {result}")


@contextmanager
def replication_blocked(site: Site, node: str) -> Iterator[None]:
    def nft(command: str) -> None:
        """A container that Fizz has replaced in the meantime may have lost the rule."""
        servers = lambda: [it for it in site.servers.of_kind("db") if it.node == node]
        site.judge.wait(servers)
        for server in servers():
            site.lab.act_on(node, "nsenter", "--target", server.pid, "--net", "nft", command)

    rule = 'oifname != "lo" tcp dport 5432 reject with tcp reset'
    nft(f"table inet stale {{ chain output {{ type filter hook output priority 0; {rule}; }}; }}")
    try:
        yield
    finally:
        nft("delete table inet stale")
