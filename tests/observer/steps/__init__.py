"""All steps and faults, by subject. A new command that changes anything gets a function in one of these files."""

# They fill the table.
from . import addresses, backups, commits, copies, deployments, faults, nodes, removals, services  # noqa: F401
