"""A second project with the recipe and one member, for the length of a step."""

from collections.abc import Iterator
from contextlib import contextmanager

from command_line import Refused
from files import write_files

from .database import Database
from .site import Site


@contextmanager
def other_project(site: Site, name: str, up_option: str, **variables: str) -> Iterator[Database]:
    """After a violation, the project stays for the listings."""
    write_files(site.lab.dir / name, site.recipe.files(name, site.recipe.override(), POSTGRES_MEMBERS=1, **variables))
    files = ("-f", f"{name}/compose.yaml", "-f", f"{name}/compose.override.yaml")
    remove = lambda: site.fizz.must(*files, "down", "--volumes")
    try:
        site.fizz.must(*files, "up", up_option, "db")
        yield Database(site.fizz, site.judge, name)
    except Refused:
        site.insist(remove)
        raise
    site.insist(remove)
