"""The application follows a Git repository: good and bad commits, variables, and a forge that fails."""

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext

from forge import PORT as FORGE_PORT
from installation import FAULT_SECONDS_MAX, Installation
from judge import Violation
from source import variable
from table import YES_OR_NO, step

from .faults import unreachable

GIT = ("git",)


@step(2, needs=GIT, trigger=("sync", "sync", "webhook", "webhook", "poll"), change=("web", "web", "database"))
def push(shop: Installation, trigger: str, change: str) -> None:
    shop.source.follow()
    webhook = shop.source.webhook() if trigger == "webhook" else None
    push_next_version(shop, database_revision=shop.version.database_revision + (change == "database"))
    with shop.exposed():
        if trigger == "sync":
            sync_new_commit(shop)
        if webhook:
            status = shop.source.forge.send_webhook(shop.fizz.living_node(), *webhook)
            if status != 202 and not shop.has_fault:
                raise Violation(5, f"nothing is broken, and yet the response to the webhook is {status}")
        shop.judge.wait(shop.source.outcome, FAULT_SECONDS_MAX)
    expect_deployed(shop)


@step(0.7, needs=GIT)
def push_unrelated(shop: Installation) -> None:
    shop.source.follow()
    with nothing_deployed(shop, "a commit that does not touch the project"):
        push_note(shop)
        with shop.exposed():
            shop.source.sync()
        shop.source.expect_state("current")


@step(0.7, needs=GIT)
def push_invalid(shop: Installation) -> None:
    shop.source.follow()
    with nothing_deployed(shop, "an invalid file"):
        shop.source.push_file("compose.yaml", "services: {web: {imagee: shop}}", "an invalid file")
        sync_in_vain(shop, "failed", "source_failing")
    deploy_next_commit(shop)


@step(1.5, needs=GIT, failing=("migration", "web"))
def push_failing(shop: Installation, failing: str) -> None:
    shop.source.follow()
    shop.source.push(shop.next_version(migration_status=int(failing == "migration"), web_crashes=failing == "web"))
    sync_in_vain(shop, "rolled_back", "rollout_failed")
    shop.expect_version()
    deploy_next_commit(shop)


@step(1, needs=GIT)
def approve_commit(shop: Installation) -> None:
    """One commit turns off the backups, and the next one turns them on again."""
    shop.source.follow()
    shop.version = shop.next_version()
    with nothing_deployed(shop, "a commit that nobody has approved"):
        shop.source.push(shop.version.changed(backups="none"))
        shop.source.sync()
        shop.source.expect_state("awaiting_approval")
        shop.source.expect_problem("source_failing")
    with shop.exposed():
        shop.fizz.must("git", "approve", shop.project, "--yes")
    expect_deployed(shop)
    shop.source.follow()


@step(1, needs=("git", "env"), command=("set", "import"), unset=YES_OR_NO)
def set_variable(shop: Installation, command: str, unset: str) -> None:
    shop.source.follow()
    committed = shop.version
    shop.version = shop.next_version()
    assignment = f"{variable(committed)}={shop.version.number}"
    (shop.lab.dir / "shop.env").write_text(f"{assignment}\n")
    with shop.exposed():
        shop.fizz.must("env", command, "-p", shop.project, assignment if command == "set" else "shop.env")
        shop.judge.wait(shop.source.outcome, FAULT_SECONDS_MAX)
    expect_running(shop)
    if unset == "yes":
        shop.fizz.must("env", "unset", "-p", shop.project, variable(committed))
        shop.version = committed
        expect_running(shop)


@step(1, needs=GIT, command=("pause", "pause", "rm"))
def pause_source(shop: Installation, command: str) -> None:
    shop.source.follow()
    with nothing_deployed(shop, f"a commit after `fizz git {command}`"):
        shop.fizz.must("git", command, shop.project)
        shop.source.is_followed = False
        push_next_version(shop)
        with shop.exposed():
            shop.source.sync()
            shop.take_orders()
    shop.source.follow()
    expect_deployed(shop)


@step(1, needs=GIT, then=("push", "force"))
def rollback_commit(shop: Installation, then: str) -> None:
    """The operator's rollback stays until a commit changes the project, or the operator ends it."""
    shop.source.follow()
    previous = shop.version
    number = shop.cluster.newest_version()
    deploy_next_commit(shop)
    pushed = shop.version
    shop.version = previous
    shop.roll_back_to(number)
    with nothing_deployed(shop, "an unrelated commit after `fizz rollback`"):
        push_note(shop)
        with shop.exposed():
            shop.source.sync()
        shop.source.expect_state("overridden")
    shop.expect_version()
    if then == "push":
        deploy_next_commit(shop)
    else:
        shop.version = pushed
        shop.fizz.must("git", "sync", shop.project, "--force")
        expect_running(shop)


@step(1, needs=GIT, how=("fails", "hangs", "loses-branch"))
def forge_down(shop: Installation, how: str) -> None:
    """A commit from the time of the outage is deployed afterwards, without a command."""
    shop.source.follow()
    with broken_forge(shop, how), nothing_deployed(shop, "a forge that is down"):
        push_next_version(shop)
        with shop.exposed():
            if shop.source.sync().status == 0:
                raise Violation(5, "`fizz git sync` succeeded, although the forge is down")
    expect_deployed(shop)


@contextmanager
def broken_forge(shop: Installation, how: str) -> Iterator[None]:
    forge = shop.source.forge
    shop.journal.action(f": the forge {how}")
    forge.is_failing = how == "fails"
    forge.git("branch", "--move", "other" if how == "loses-branch" else "main")
    try:
        with unreachable(shop, FORGE_PORT) if how == "hangs" else nullcontext():
            yield
    finally:
        forge.is_failing = False
        forge.git("branch", "--move", "main")
        shop.journal.action(": the forge is back")


def push_next_version(shop: Installation, **changes: object) -> None:
    shop.version = shop.next_version(**changes)
    shop.source.push(shop.version)


def push_note(shop: Installation) -> None:
    shop.source.push_file("NOTES", str(next(shop.numbers)), "a note")


def deploy_next_commit(shop: Installation) -> None:
    push_next_version(shop)
    sync_new_commit(shop)
    expect_deployed(shop)


def sync_new_commit(shop: Installation) -> None:
    result = shop.source.sync()
    if result.status == 0 and "is up to date" not in result.text:
        raise Violation(5, f"a commit changes the shop, and yet {result}")


def sync_in_vain(shop: Installation, state: str, problem: str) -> None:
    with shop.exposed():
        if shop.source.sync().status == 0:
            raise Violation(5, "`fizz git sync` succeeded, although the commit can't run")
    shop.source.expect_state(state)
    shop.source.expect_problem(problem)


def expect_deployed(shop: Installation) -> None:
    """The newest commit is deployed once, without a further command."""
    shop.source.expect_state("current", "rolled_back")
    if len(versions := shop.source.deployments()) != 1:
        raise Violation(5, f"commit {shop.source.commit[:7]} is not deployed once, but as the versions {versions}")
    expect_running(shop)


def expect_running(shop: Installation) -> None:
    """Only a fault may fail the rollout of a good version. Fizz then reports that, and the operator tries again."""
    if shop.has_fault and shop.source.expect_state("current", "rolled_back") == "rolled_back":
        shop.source.expect_problem("rollout_failed")
        shop.insist(lambda: shop.fizz.must("git", "sync", shop.project))
    shop.source.expect_state("current")
    shop.expect_version()
    shop.judge.expect(3, lambda: not shop.source.problems(), "the commit runs, and `fizz status` still reports its source")


@contextmanager
def nothing_deployed(shop: Installation, cause: str) -> Iterator[None]:
    """The block leads to no version, and ends no server unless a fault does."""
    newest = lambda: max(it["version"] for it in shop.source.history())
    shop.settles()
    version = newest()
    servers = {server for kind in shop.server_counts() for server in shop.servers.of_kind(kind)}
    yield
    if version != (now := newest()):
        raise Violation(5, f"the shop went from version {version} to {now} with {cause}")
    if not shop.has_fault and (ended := servers - set(shop.servers.all())):
        raise Violation(5, f"these servers ended with {cause}: {ended}")
