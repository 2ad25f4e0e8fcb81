"""What the blog's operator does. `until` is the stage at which the next step begins."""

import time
from dataclasses import replace

from judge import Violation
from table import Skipped, step

from .blog import Blog
from .history import Change, commit_of
from .logbook import SERVERS
from .project import MIGRATIONS, PROJECT, PYTHON, Version, describe
from .rollouts import SLOW_SECONDS

STAGES = ("watching", "watching", "queued", "migrating", "migrating", "migrating", "replacing", "retiring")
SCHEMAS = ("same", "quick", "slow", "slow", "slow", "fails")
CHANGES = ("code", "code", "code", "rename", "mailer", "migration")
# For steps that make no version. They can leave the last one in its stage.
ENDS = ("watching", "queued", "queued")
VERSIONS_KEPT = 10


def edit(blog: Blog, schema: str, change: str, image: str = "built") -> Version:
    """Besides new code, a release can rename the website, add or drop the mailer, or use the next kind of migration."""
    old = blog.version
    changes = {
        "code": {},
        "rename": {"web": "site" if old.web == "web" else "web"},
        "mailer": {"has_mailer": not old.has_mailer},
        "migration": {"migration": MIGRATIONS[MIGRATIONS.index(old.migration) - 1]},
    }
    return blog.next_release(schema, image=image, **changes[change])


def deploy(blog: Blog, way: str, version: Version) -> Change:
    return blog.up(version) if way == "up" else blog.commit(version)


@step(5, on="blog", schema=SCHEMAS, change=CHANGES, image=("built", "built", "registry"), until=STAGES)
def up(blog: Blog, schema: str, change: str, image: str, until: str) -> None:
    blog.up(edit(blog, schema, change, image))
    blog.go_on_until(until)


@step(7, on="blog", schema=SCHEMAS, change=CHANGES, image=("built", "built", "built", "registry"), until=STAGES)
def push(blog: Blog, schema: str, change: str, image: str, until: str) -> None:
    blog.commit(edit(blog, schema, change, image))
    blog.go_on_until(until)


@step(1.5, on="blog", schema=SCHEMAS, until=STAGES)
def push_twice(blog: Blog, schema: str, until: str) -> None:
    """The second commit arrives while the first one is being prepared."""
    follow_git(blog, "migrating")
    first = blog.next_release("slow")
    blog.prepare(first)
    terminal = blog.rollouts.open_terminal(*blog.push(first))
    is_found = lambda: commit_of(blog.source.listing()) == blog.source.commit
    blog.rollouts.expect(5, lambda: is_found() or terminal.result, "the source does not find the commit")
    blog.commit(blog.next_release(schema))
    blog.go_on_until(until)


def follow_git(blog: Blog, until: str) -> None:
    """Unless a good commit is the last change, the operator first pushes one."""
    if not (blog.source.is_followed and blog.runs_newest_files() and blog.rollouts.last.way != "image"):
        blog.commit(blog.next_release("slow" if until == "migrating" else "same"))
        blog.go_on_until(until)


@step(2.5, on="blog", until=STAGES)
def set_variable(blog: Blog, until: str) -> None:
    follow_git(blog, "migrating")
    blog.set_variable()
    blog.go_on_until(until)


@step(1.5, on="blog", schema=SCHEMAS, until=STAGES)
def update_image(blog: Blog, schema: str, until: str) -> None:
    if not (blog.runs_newest_files() and blog.version.image == "registry"):
        blog.up(blog.next_release(image="registry"))
    # The service must have the image under that tag before the registry gets the next one.
    blog.go_on_until("migrating")
    blog.update_image(blog.next_release(schema, image="registry", tag=blog.version.tag))
    blog.go_on_until(until)


@step(4, on="blog", to=("last", "last", "oldest"), migrations=("run", "run", "skip"), until=STAGES)
def rollback(blog: Blog, to: str, migrations: str, until: str) -> None:
    targets = earlier_versions(blog)
    if not targets:
        raise Skipped("no other release has served yet")
    number = targets[0 if to == "last" else -1]
    is_obvious = blog.rollouts.is_at_rest and number == blog.history.newest()["version"] - 1
    blog.roll_back(number, *(["--run-migrations"] if migrations == "run" else []), names_version=not is_obvious)
    blog.go_on_until(until)


def earlier_versions(blog: Blog) -> list[int]:
    """The versions with other releases than the current one that have served well, the newest first."""
    # After a commit has failed, Fizz is about to go back by itself.
    last = blog.rollouts.last
    if last.version.fails and last.way != "up" and not blog.logbook.held("migration"):
        blog.come_to_rest()
    # The oldest version may leave the history at any moment.
    numbers = [it["version"] for it in blog.history.entries()][: VERSIONS_KEPT - 2]
    versions = blog.history.versions
    is_good = lambda it: blog.logbook.has_served(it.key) and not it.crashes and it.key != versions[numbers[0]].key
    return [number for number in numbers if is_good(versions[number])]


@step(2, on="blog", until=("watching", "queued", "replacing"))
def rotate_secret(blog: Blog, until: str) -> None:
    """The migration has the secret, too. Unless it has completed, it runs with the new value.

    It must then know the database's revision.
    """
    if not blog.runs_newest_files():
        blog.up(blog.next_release("slow"))
        blog.go_on_until("migrating")
    token = str(next(blog.numbers))
    blog.logbook.is_frozen = False
    known = blog.history.newest()["version"]
    blog.rollouts.begin("rotation", blog.version, known, "secret", "rotate", "token", stdin=f"{token}\n").token = token
    blog.go_on_until(until)


@step(2.5, on="blog", node=("migration", "migration", "web", "worker"), until=ENDS)
def drain(blog: Blog, node: str, until: str) -> None:
    # A drain ends one-off commands, and two drains would leave one node.
    blog.end_one_offs()
    blog.end_drain()
    name = (blog.logbook.living(node) or blog.logbook.living(*SERVERS))[0].node
    blog.logbook.is_frozen = False
    terminal = blog.rollouts.open_terminal("drain", name)
    blog.drain = (name, terminal)
    is_draining = lambda: any(it["name"] == name and it["availability"] != "open" for it in blog.fizz.query("nodes") or [])
    blog.judge.expect(5, lambda: terminal.result or is_draining(), f"`fizz drain` does not close {name}")
    if any(it.node == name for it in blog.logbook.held("migration")):
        blog.expect_explained_drain(name, SLOW_SECONDS)
    blog.go_on_until(until)


@step(1.5, on="blog", until=ENDS)
def rebalance(blog: Blog, until: str) -> None:
    blog.end_drain()
    blog.logbook.is_frozen = False
    blog.fizz.must("rebalance")
    blog.rollouts.open_terminal("watch", PROJECT)
    blog.go_on_until(until)


@step(1.5, on="blog")
def run(blog: Blog) -> None:
    """The command goes on until the blog next comes to rest."""
    blog.end_drain()
    blog.start_one_off("--rm", "--no-deps", "-T", "worker", PYTHON, "/app/report.py")


@step(1.2, on="blog", others=("stale", "stale", "empty"), until=STAGES)
def stale_image(blog: Blog, others: str, until: str) -> None:
    """The operator builds with Docker on one node. The others have an older image of that name, or none."""
    stale = blog.next_release(image="engine")
    for node in blog.fizz.nodes[1:] if others == "stale" else []:
        blog.build(node, stale)
    blog.up(blog.next_release(image="engine"))
    blog.go_on_until(until)


@step(1, on="blog", way=("up", "push"))
def deploy_while_stopped(blog: Blog, way: str) -> None:
    """The operator stops the worker, so that it never sees the next schema."""
    if not blog.runs_newest_files():
        deploy(blog, way, blog.next_release())
    blog.come_to_rest()
    blog.logbook.is_frozen = False
    blog.fizz.must("-p", PROJECT, "stop", "worker")
    deploy(blog, way, blog.next_release("slow"))
    blog.come_to_rest()


@step(1.2, on="blog", commits=("1", "3"))
def push_unrelated(blog: Blog, commits: str) -> None:
    """The README is in the build context, but not in the image."""
    follow_git(blog, "watching")
    blog.come_to_rest()
    known = blog.history.newest()
    for _ in range(int(commits)):
        blog.source.push_file("README.md", str(next(blog.numbers)), "a note")
        blog.history.commits[blog.source.commit] = blog.version
        blog.fizz.must("git", "sync", PROJECT)
        now = blog.history.newest()
        # Another node has another build cache, so it builds another image from the same files.
        if now["version"] != known["version"] and now["by"] == known["by"]:
            blog.judge.report(18, f"a commit to the README has become version {now['version']}; {blog.history}")
        known = now


@step(0.4, on="blog")
def fail_repeatedly(blog: Blog) -> None:
    """More deployments fail than the history keeps, and the operator then goes back."""
    if not blog.runs_newest_files():
        blog.up(blog.next_release())
    blog.come_to_rest()
    good = blog.rollouts.last
    blog.up(blog.next_release("fails", image="registry"))
    for _ in range(VERSIONS_KEPT):
        blog.up(replace(blog.version, edition=next(blog.numbers)))
    blog.come_to_rest()
    if not blog.history.entry(good.number):
        raise Violation(18, f"{good} is the last one that worked, and has left the history; {blog.history}")
    # Only the checkout had the other editions.
    blog.version = replace(blog.version, edition=good.version.edition)
    blog.roll_back(good.number)
    blog.come_to_rest()


@step(0.6, on="blog", way=("push", "push", "up"))
def crash_late(blog: Blog, way: str) -> None:
    """The website keeps crashing after its rollout has succeeded, until the operator goes back."""
    began = time.time()
    change = deploy(blog, way, blog.next_release(crashes=True))
    blog.come_to_rest()
    blog.logbook.is_frozen = False
    blog.logbook.crashing = change.version.number
    is_marked = lambda: blog.history.entry(change.number).get("result") == "crashing"
    blog.rollouts.expect(17, is_marked, f"{change} keeps crashing, and is not marked")
    line = f"release {change.version.number} has run out of connections"
    has_line = lambda: line in blog.history.output(change.number).get("replica", "")
    blog.rollouts.expect(17, has_line, f"the output of {change} lacks the last lines of the crashed website")
    words = ["fizz rollback", *([blog.source.commit[:7]] if way == "push" else [])]
    is_paged = lambda: any(all(word in str(alert) for word in words) for alert in blog.pager.alerts(began))
    blog.rollouts.expect(17, is_paged, f"{describe(change.version.key)} keeps crashing, and no notification has {words}")
    if not (targets := earlier_versions(blog)):
        raise Violation(18, f"no version that worked is left to go back to; {blog.history}")
    blog.roll_back(targets[0])
    blog.come_to_rest()
    blog.logbook.crashing = None
