"""A cluster that an earlier release has set up is upgraded, while its application follows a Git repository."""

import time
from pathlib import Path

from installation import Installation
from judge import Violation
from outages import measure
from steps.commits import deploy_next_commit, nothing_deployed, push_note
from steps.nodes import stripped_copy, upgrade_cluster


def upgrade_release(shop: Installation, program: Path) -> None:
    """No request fails and no server ends, also in the minutes after the upgrade. The operator then uses the new program."""
    shop.source.follow()
    shop.expect_version()
    earlier = versions(shop)
    with nothing_deployed(shop, "an upgrade from the earlier release"):
        began = time.time()
        upgrade_cluster(shop, stripped_copy(shop, program))
        seconds = time.time() - began
        shop.fizz.use(program)
        if len(later := versions(shop)) != 1 or later == earlier:
            raise Violation(5, f"the upgrade from {earlier} is done, and the nodes have the versions {later}")
        push_note(shop)
        shop.source.sync()
        shop.source.expect_state("current")
        shop.truth.expect_quiet()
        outage = measure("upgrade", "", shop.customer, began)
    orders = sum(began < it.answered for it in shop.customer.acknowledged)
    shop.journal.say(f"upgrade from {earlier.pop()} to {later.pop()} in {seconds:.0f} s: {orders} orders, {outage}")
    if outage.failed_requests:
        failed = (it for requests in shop.customer.requests.values() for it in requests if not it.version)
        times = sorted({time.strftime("%T", time.gmtime(it.sent)) for it in failed if began < it.answered})
        raise Violation(5, f"{outage.failed_requests} requests failed during or after the upgrade, at {' '.join(times)}")
    deploy_next_commit(shop)


def versions(shop: Installation) -> set[str]:
    return {node["version"] for node in shop.fizz.query("nodes") or []}
