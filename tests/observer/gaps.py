"""Every step runs on every application, unless this list gives the reason why it cannot."""

from table import Table

NO_STANDBY_COPY = "PostgreSQL replicates the data, and Fizz keeps no standby copy of it"
NO_RECIPE = "it uses a variable or a command of the PostgreSQL recipe, which the shop does not include"
NO_ARCHIVE = "the shop has backups of its volume, but no archive of every write"
# These are the same for the shop and the site.
ONLY_ON_THE_BLOG = dict.fromkeys(
    "crash-late deploy-while-stopped fail-repeatedly push-twice run stale-image update-image".split(),
    "it is judged by the release and the end that each program logs, and only the blog's programs do that",
)
BLOG_GAPS = {
    "its database is outside the cluster, so it has no volume, backup, standby copy or recipe": """
        adopt-copy approve-commit backup backup-target-down change-mount change-standby configure damage-repository
        damage-rows delete-files down-with-volumes failing-archive full-data-disk image-only-on-owner import-database
        mistyped-archive move psql rebuild rebuild-from-archive refused-restore remove-earlier-copies remove-standby-copy
        rename-database restore restore-to-time revert rollback-with-data scale-members scheduled-backup second-project
        shrink-and-grow stale-standby damage-archive logical-slot test-restore""",
    "its rules blame each failed request and each lost process on a deployment, so no fault may occur": """
        blackout block-mesh-port crashing-service floating-address forge-down full-disk kill-process partition power-cut
        power-cut-primary-holder prune reboot receiver-down reload-firewall reload-sysctls replace-node restart-program
        scale-on-full-disk stop-container unplug wide-route hung-primary one-way-partition pause-machine
        frozen-disk long-absence old-snapshot small-packets wrong-clock""",
    "it stops or starts containers without a new version, which the rules for versions could not tell from a fault": """
        down down-other-file node-reboot pause restart restart-one restart-rolling scale-web stop stop-one""",
    "it needs an application at rest, and deploys no version": "cluster-upgrade idle init preview push-invalid",
    "the arguments and the order of the blog's steps cover it": "failed-update pause-source push-failing rollback-commit",
}
ONLY_ON_THE_ORDINARY = {
    "second-checkout": "it mounts no path in the project's folder that it writes to, so that folder makes no difference",
    "up-failing": "its steps for rollbacks begin with an update that fails",
}
ORDINARY_GAPS = {
    "it needs a backup, a standby copy, a snapshot or an image update, and the file has no `x-fizz` key to ask for one": """
        adopt-copy backup backup-target-down change-standby damage-repository damage-rows delete-files image-only-on-owner
        rebuild remove-earlier-copies remove-standby-copy restore revert rollback-with-data scheduled-backup update-image""",
    "it needs an HTTP route, and the file has no `x-fizz` key to ask for one": """
        floating-address power-cut-primary-holder preview""",
    "it needs the PostgreSQL recipe": """
        configure damage-archive failing-archive import-database logical-slot mistyped-archive psql rebuild-from-archive
        refused-restore restore-to-time second-project shrink-and-grow stale-standby test-restore""",
    "its operator passes no `--yes`": "approve-commit",
    "the arguments of its other steps cover it": """
        crash-late crashing-service fail-repeatedly failed-update one-way-partition pause-machine""",
    "it judges alerts, Git sources, images or versions, which the file's habits do not affect": """
        deploy-while-stopped forge-down full-data-disk idle pause-source push-invalid push-twice push-unrelated receiver-down
        rollback-commit scale-on-full-disk set-variable stale-image""",
    "it could run here, but its function needs the servers and the customer of an `Installation`": """
        cluster-upgrade down-other-file frozen-disk init long-absence old-snapshot rename-database restart-one
        restart-rolling small-packets stop-one wrong-clock""",
    "the ledger can't tell a one-off container from a second replica": "run",
}
REASONS = {
    "shop": ONLY_ON_THE_BLOG | ONLY_ON_THE_ORDINARY | {
        "configure": NO_RECIPE,
        "damage-archive": NO_ARCHIVE,
        "failing-archive": NO_ARCHIVE,
        "hung-primary": NO_RECIPE,
        "import-database": NO_RECIPE,
        "logical-slot": NO_RECIPE,
        "mistyped-archive": NO_ARCHIVE,
        "one-way-partition": "`partition` has directions on the shop",
        "pause-machine": "it tests the recipe's failover, and `unplug` is the same for the shop's",
        "power-cut-primary-holder": "the customer uses every node, so none of them holds the entrance",
        "psql": "the database has one replica, so `fizz exec` has no primary to choose",
        "rebuild-from-archive": NO_ARCHIVE,
        "refused-restore": NO_ARCHIVE,
        "restore-to-time": NO_ARCHIVE,
        "second-project": NO_ARCHIVE,
        "shrink-and-grow": NO_RECIPE,
        "stale-standby": "the daemons make the standby copy, so only a partition stops it, and that is a step of its own",
        "test-restore": NO_ARCHIVE,
    },
    "site": ONLY_ON_THE_BLOG | ONLY_ON_THE_ORDINARY | {
        "adopt-copy": "it adopts one volume on one node, and the copy of one member is not the database",
        "change-mount": "the recipe fixes the data directory, which its user can't create outside the volume",
        "change-standby": NO_STANDBY_COPY,
        "image-only-on-owner": NO_STANDBY_COPY,
        "init": "`x-fizz.primary` needs a mesh, so the site can't start on a standalone node",
        "move": "each of the three nodes has a member, so there is no node that one could move to",
        "preview": "its images mount the machine's programs, which no preview may do",
        "remove-standby-copy": NO_STANDBY_COPY,
        "rename-database": "the clients reach the database by its name, and the recipe's files depend on that name",
    },
    "blog": ONLY_ON_THE_ORDINARY | {name: reason for reason, names in BLOG_GAPS.items() for name in names.split()},
    "ordinary": {name: reason for reason, names in ORDINARY_GAPS.items() for name in names.split()},
}


def table_errors(tables: dict[str, Table]) -> list[str]:
    """Finds the gaps that have no reason, and the reasons that have no gap."""
    names = {name for table in tables.values() for name in table}
    errors = []
    for application, table in tables.items():
        gaps = names - table.keys()
        reasons = REASONS.get(application, {}).keys()
        for name in sorted(gaps - reasons):
            errors.append(f"`{name}` does not run on the {application}; declare it there, or add the reason to gaps.py")
        for name in sorted(reasons - gaps):
            errors.append(f"`{name}` is no gap of the {application}; remove its reason from gaps.py")
    return errors
