"""All steps and faults, by subject. A new command that changes anything gets a function in one of these files."""

from . import addresses, backups, copies, deployments, faults, nodes, removals, services  # noqa: F401 (fill the table)
