"""The applications that the operator can run."""

from dataclasses import dataclass

import steps  # noqa: F401 (fills the table)
from blog import steps as blog_steps  # noqa: F401 (fills the table)
from blog.blog import Blog
from blog.project import MIGRATIONS as BLOG_MIGRATIONS
from ha_site import archive_steps, data_steps, failover_steps, proof_steps  # noqa: F401 (fills the table)
from ha_site import recipe_steps, steps as site_steps  # noqa: F401 (fills the table)
from ha_site.site import Site
from ordinary import machine_steps, steps as ordinary_steps  # noqa: F401 (fills the table)
from ordinary.project import HABITS
from ordinary.stack import Stack
from premises import Premises
from shop import Shop
from table import TABLES, Table

# On the host's file system, a lab starts sooner, but its power cuts keep what was not synced.
DISKS = ("own", "own", "own", "host")
# Whether the migration has `x-fizz.job`, or is a plain service that others wait for.
MIGRATIONS = ("job", "plain")
SHOP_SETUP = {
    "disks": DISKS,
    "migration": MIGRATIONS,
    "start": ("cluster", "cluster", "cluster", "standalone"),
    "standby": ("5m", "5m", "5m", "20s", "20s", "none"),
    "sharing": ("unset", "unset", "unset", "per_replica", "per_replica", "per_node", "shared"),
    "spread": ("no", "no", "yes"),
    "snapshot": ("no", "yes"),
    "backups": ("manual", "manual", "scheduled"),
    "restart": ("always", "always", "unless-stopped", "unless-stopped", "unset"),
}
SITE_SETUP = {
    "disks": DISKS,
    "migration": MIGRATIONS,
    "start": ("cluster",),
    "snapshot": ("no", "yes"),
    "backups": ("manual", "scheduled"),
    # A site that begins with an earlier version of the recipe moves to the newest before its first step.
    "recipe": ("2", "2", "2", "1"),
}
BLOG_SETUP = {"disks": ("host",), "migration": BLOG_MIGRATIONS, "start": ("cluster",)}
ORDINARY_SETUP = {"disks": ("own",), "start": ("cluster",)} | HABITS


@dataclass(frozen=True)
class Application:
    name: str
    installation: type[Premises]
    kinds: Table
    # The values of each setting that a seed draws once.
    setup: dict[str, tuple[str, ...]]
    # The share of the steps during which a fault strikes.
    fault_share: float
    # Whether its outages are measured. Those of the shop mostly last as long as the operator wants.
    reports_outages: bool


SHOP = Application("shop", Shop, TABLES["shop"], SHOP_SETUP, fault_share=0.3, reports_outages=False)
SITE = Application("site", Site, TABLES["site"], SITE_SETUP, fault_share=0, reports_outages=True)
BLOG = Application("blog", Blog, TABLES["blog"], BLOG_SETUP, fault_share=0, reports_outages=False)
ORDINARY = Application("ordinary", Stack, TABLES["ordinary"], ORDINARY_SETUP, fault_share=0.3, reports_outages=False)
APPLICATIONS = {application.name: application for application in (SHOP, SITE, BLOG, ORDINARY)}
