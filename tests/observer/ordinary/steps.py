"""What the operator does to the ordinary project."""

import time
from functools import partial

from command_line import Refused
from judge import Violation
from table import Skipped, step

from .project import HOME, PROJECT, Version, compose_file
from .stack import Stack

step = partial(step, on="ordinary")
# Several times as long as it takes the database's health check to fail.
BUSY_SECONDS = 30


@step(5, change=("code", "schema", "slow-schema", "stores", "database-image"))
def up(stack: Stack, change: str) -> None:
    version = stack.next_version()
    if change in ("schema", "slow-schema"):
        version = version.changed(schema=version.number)
    elif change == "stores":
        version = version.changed(stores_number=version.number)
    elif change == "database-image":
        stack.images.add_database(version.number)
        version = version.changed(database_format=version.number)

    if change == "slow-schema" and version.migration == "yes":
        migrate_slowly(stack, version)
    else:
        with stack.exposed():
            stack.deploy(version)


def migrate_slowly(stack: Stack, version: Version) -> None:
    """The migration lasts until the step's fault has ended."""
    words = stack.up_words(version)
    stack.version = version
    began = time.time()
    with stack.ledger.ordering("migrate", "take-long"):
        command = stack.judge.spawn(lambda: stack.fizz.attempt(*words, node=HOME))
        stack.judge.wait(lambda: stack.ledger.running(began, "migrate") or not command.is_alive())
        stack.prepare_step()
        with stack.exposed():
            pass
    command.join()
    stack.deploy(version)


@step(2, service=("mailer", "migrate", "db"))
def up_failing(stack: Stack, service: str) -> None:
    """A new worker keeps crashing, a migration fails, or a new database converts its data and then crashes."""
    if service == "migrate" and stack.version.migration == "no":
        raise Skipped("the file has no migration")
    version = stack.next_version(crashing=service)
    if service == "db":
        stack.images.add_database(version.number)
        stack.version = stack.version.changed(database_format=version.number)
        version = version.changed(database_format=version.number, rolls_database_back=True)
    with stack.exposed():
        result = stack.fizz.attempt(*stack.up_words(version), node=HOME)
    if result.status == 0:
        stack.ledger.report(28, f"`fizz up --wait` exited with 0, although {service} exits with an error at each start")
    if service == "db":
        # An automatic rollback may outlast the command.
        stack.fizz.attempt("watch", PROJECT, seconds=BUSY_SECONDS)
    stack.deploy(stack.next_version())


@step(3, change=("schema", "code"))
def rollback(stack: Stack, change: str) -> None:
    """The operator then deploys a fix. Until that, `fizz start` would run the old migration, as Docker Compose would."""
    earlier = stack.version
    version = stack.next_version()
    stack.deploy(version.changed(schema=version.number) if change == "schema" else version)
    stack.end_step(is_complete=True)
    with stack.runs.going_back(), stack.stores.judged_by(27):
        with stack.exposed():
            if stack.refusal_of("-p", PROJECT, "rollback"):
                return
        stack.expect_running(earlier)
        stack.audit("db")
    stack.deploy(stack.next_version())


@step(1, needs=("git",))
def push(stack: Stack) -> None:
    follow_repository(stack)
    version = stack.next_version()
    stack.version = version.changed(schema=version.number)
    stack.runs.ask_for_jobs()
    stack.source.push(stack.version)
    with stack.exposed():
        stack.fizz.must("git", "sync", PROJECT)
    stack.expect_deployed(stack.version, "git sync")


@step(1.5, needs=("git",))
def push_failing(stack: Stack) -> None:
    """One commit upgrades the database and the schema, and breaks the worker. Fizz rolls it back by itself."""
    if stack.version.worker == "no":
        raise Skipped("the file has no worker")
    follow_repository(stack)
    version = stack.next_version()
    stack.images.add_database(version.number)
    stack.version = version.changed(database_format=version.number, schema=version.number)
    stack.runs.ask_for_jobs()
    stack.source.push(stack.version.changed(crashing="worker"))
    with stack.exposed():
        if stack.source.sync().status == 0:
            stack.ledger.report(28, "`fizz git sync` exited with 0, although the worker exits with an error at each start")
    stack.judge.wait(stack.source.outcome)
    stack.fizz.attempt("watch", PROJECT, seconds=BUSY_SECONDS)
    stack.deploy(stack.next_version())


def follow_repository(stack: Stack) -> None:
    source = stack.source
    stack.runs.ask_for_jobs()
    source.push(stack.version)
    source.is_followed = True
    if source.listing():
        stack.fizz.attempt("git", "resume", PROJECT)
    else:
        stack.fizz.attempt("git", "add", source.forge.url, "--branch", "main", "-p", PROJECT, "--trusted")
    stack.judge.wait(source.outcome)
    if source.outcome() == "overridden":
        stack.fizz.attempt("git", "sync", PROJECT, "--force")
    elif source.outcome() != "current":
        stack.fizz.attempt("git", "approve", PROJECT)
    stack.judge.wait(source.outcome)
    if source.outcome() != "current":
        source.pause()
        raise Skipped("the source takes the project over only with `--yes`")
    stack.expect_running(stack.version)


@step(2)
def second_checkout(stack: Stack) -> None:
    """Another runner of the pipeline has the same files in another folder."""
    with stack.stores.judged_by(24), stack.exposed():
        stack.try_version(stack.next_version(), stack.second_checkout)
    stack.deploy(stack.next_version())


@step(1)
def change_mount(stack: Stack) -> None:
    """A typing mistake in the name of the database's volume or folder."""
    with stack.stores.judged_by(24), stack.exposed():
        stack.try_version(stack.next_version(data="date"))
    stack.deploy(stack.next_version())


@step(1.5)
def rotate_secret(stack: Stack) -> None:
    if stack.version.secret == "none":
        raise Skipped("the file has no secret")
    with stack.exposed():
        stack.refusal_of("secret", "rotate", "token", stdin=f"{next(stack.numbers)}\n")


@step(1, replicas=("3", "1", "2"))
def scale_web(stack: Stack, replicas: str) -> None:
    scale(stack, "api", stack.version.changed(apis=int(replicas)))


@step(1.5, replicas=("3", "1", "2"))
def scale_members(stack: Stack, replicas: str) -> None:
    if stack.version.uploads == "none":
        raise Skipped("the file has no uploads")
    scale(stack, "media", stack.version.changed(medias=int(replicas)))


def scale(stack: Stack, service: str, version: Version) -> None:
    stack.runs.ask_for_jobs()
    with stack.exposed():
        if stack.refusal_of("-p", PROJECT, "scale", f"{service}={version.replicas[service]}"):
            return
        stack.version = version
    stack.expect_deployed(version, "scale")


@step(2)
def stop(stack: Stack) -> None:
    with stack.exposed():
        stack.must("stop")
        stack.expect_ended("stop")
    start(stack)


def start(stack: Stack) -> None:
    stack.runs.ask_for_jobs()
    stack.must("start", "--wait")
    stack.expect_deployed(stack.version, "start --wait")


@step(1, what=("db", "api"))
def restart(stack: Stack, what: str) -> None:
    began = time.time()
    with stack.exposed():
        stack.must("restart", what)
    ended = time.time()
    stack.expect_running(stack.version)
    if not stack.has_fault and any(it.began < began for it in stack.ledger.running(ended, what)):
        stack.ledger.report(28, f"`fizz restart {what}` exited with 0, but an earlier process kept working")


@step(1, needs=("pause",))
def pause(stack: Stack) -> None:
    """The pipeline deploys while somebody has paused the database."""
    try:
        stack.must("pause", "db")
        stack.try_version(stack.version)
    except Refused as failure:
        stack.journal.log(str(failure))
    with stack.exposed():
        stack.insist(lambda: stack.must("unpause", "db"))
    stack.insist(lambda: stack.deploy(stack.version))


@step(1.5)
def hung_primary(stack: Stack) -> None:
    """The database is too busy for its health check. Only the time shows that nothing ends it."""
    with stack.runs.leaving_database_alone("its health check failed"), stack.ledger.ordering("db", "fail-checks"):
        stack.judge.sleep(BUSY_SECONDS)
    with stack.exposed():
        is_healthy = lambda: any(it["state"] == "healthy" for it in stack.cluster.running("db"))
        stack.judge.expect(4, is_healthy, "the database answers its health check again, but does not become healthy")


@step(3, then=("same", "other-node", "second-checkout"))
def down(stack: Stack, then: str) -> None:
    """`then` is where the next `up` comes from."""
    # Docker Compose leaves anonymous volumes behind, too.
    stack.stores.forget("cache")
    with stack.exposed():
        if stack.refusal_of("-p", PROJECT, "down") is None:
            stack.expect_ended("down")
        else:
            # It may be refused for the anonymous volume, so the operator leaves that service running.
            stack.must("down", *sorted(compose_file(stack.version)["services"].keys() - {"cache"}))
    with stack.stores.judged_by(23):
        if then == "other-node":
            stack.try_version(stack.version, node=stack.fizz.living_node(but=HOME))
        elif then == "second-checkout":
            stack.try_version(stack.version, stack.second_checkout)
        stack.deploy(stack.version)


@step(0.7)
def down_with_volumes(stack: Stack) -> None:
    """The option is the operator's yes for the project's volumes. A folder and a file server keep their data."""
    loses_database = stack.version.database == "volume"
    stack.stores.forget("cache", "media", *["db"] * loses_database)
    if refusal := stack.refusal_of("-p", PROJECT, "down", "--volumes"):
        raise Violation(24, f"`--volumes` does not count as a yes: {refusal}")
    stack.expect_ended("down --volumes")
    # A refusal is told from a failure only without a fault, so the fault strikes afterwards.
    has_fault, stack.has_fault = stack.has_fault, False
    stack.deploy_without_data() if loses_database else stack.deploy(stack.version)
    stack.has_fault = has_fault
    with stack.exposed():
        pass
