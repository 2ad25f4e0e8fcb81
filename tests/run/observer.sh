# shellcheck shell=bash
# The suites of the observer. Sourced by tests/run.sh.

OBSERVE=(tests/observer/observe.py target/debug/fizz --replays 2)
OBSERVE_SITE=("${OBSERVE[@]}" --application site)
OBSERVE_BLOG=("${OBSERVE[@]}" --application blog)
OBSERVE_ORDINARY=("${OBSERVE[@]}" --application ordinary)
PLAIN_SITE=(--setup 'disks=own migration=job snapshot=no backups=manual recipe=2')

# The short seed drains the database's node, cuts the power of its next one, and undoes a failed migration with its data.
# On a busy machine, it leaves out the steps that it has no time for. `deep-observer` has more steps of the same seed.
suite_observer() {
    if ! is_chosen deep-observer; then
        tests "observer" "${OBSERVE[@]}" --seeds 9865 --setup 'disks=host migration=job' --steps 3 --seconds 100
    fi
}

# These seeds are chosen for their commands and the faults of machines. The next two suites have the rest.
suite_deep_observer() {
    local drawn=(--setup migration=job --without cluster-upgrade unplug prune reload-firewall reload-sysctls
        block-mesh-port wide-route crashing-service failed-update frozen-disk long-absence old-snapshot small-packets wrong-clock preview)
    tests "observer" "${OBSERVE[@]}" --seeds 9865 6247 --steps 10 --labs 2 "${drawn[@]}"
    tests "observer with previews" "${OBSERVE[@]}" --seeds 12 --setup 'disks=own start=cluster migration=job' \
        --step 'preview end=delete-branch data=copy' --step 'preview end=rm data=copy + power-cut @2' \
        --step 'preview end=turn-off data=empty'
    tests "observer on postgres" "${OBSERVE[@]}" --seeds 155717 --steps 10 --database postgres "${drawn[@]}"
}

suite_deep_observer_machines() {
    tests "observer on small disks" "${OBSERVE[@]}" --setup 'start=cluster migration=job' \
        --step 'full-disk node=standby' --step 'node-reboot node=owner count=1'
    # The disk is full when the database starts again. Later, the source's last version has left the history.
    tests "observer without a restart policy" "${OBSERVE[@]}" --seeds 332888 \
        --setup 'disks=own migration=plain start=cluster standby=20s snapshot=no backups=manual restart=unset' \
        --step 'backup option=none' --step 'restore which=newest stop=option + full-disk node=owner @end' \
        --step 'pause-source command=pause' --step down-with-volumes --step approve-commit
    tests "observer with another user" "${OBSERVE[@]}" --seeds 9865 --setup 'disks=own migration=plain' --step prune \
        --step reload-sysctls --step block-mesh-port --step wide-route --step damage-repository --step up \
        --step 'rollback-with-data migration=succeeds while crashing-service'
}

suite_deep_observer_time() {
    tests "observer while time passes" "${OBSERVE[@]}" --seeds 12 --setup 'disks=own start=cluster migration=job' \
        --step 'old-snapshot rotations=1' --step 'wrong-clock node=owner error=year-ahead end=correction' --step frozen-disk \
        --step small-packets --step 'long-absence rotations=34' --step 'wrong-clock node=standby error=8h-behind end=restart'
}

suite_deep_blog() {
    tests "observer on the blog" "${OBSERVE_BLOG[@]}" --seeds 1 --setup migration=pre_deploy \
        --step 'push schema=slow until=migrating' --step 'set-variable until=queued' --step 'push change=rename' \
        --step push-unrelated --step 'push-twice schema=fails' --step 'up schema=slow change=mailer until=migrating' \
        --step 'drain node=migration until=queued' --step 'rotate-secret until=queued' --step rebalance --step run \
        --step 'update-image schema=quick' --step rollback --step stale-image --step 'rollback migrations=skip' \
        --step 'push schema=fails until=migrating' --step push --step deploy-while-stopped --step crash-late --step fail-repeatedly
    local migration seed=1
    for migration in pre_deploy pre_start dependency; do
        tests "observer with $migration" "${OBSERVE_BLOG[@]}" --seeds $((++seed)) --setup "migration=$migration" --steps 12
    done
}

suite_deep_ordinary() {
    local habits='database=path first_start=import migration=yes seed=yes worker=yes uploads=replicas cache=anonymous'
    habits+=' archive=share site=large backend=api discovery=none secret=external'
    tests "observer on an ordinary file" "${OBSERVE_ORDINARY[@]}" --seeds 1 --setup "$habits" \
        --step hung-primary --step second-checkout --step rollback --step 'up-failing service=db' --step pause \
        --step 'power-cut node=seed length=noticed' --step 'reboot node=cache length=noticed' --step rotate-secret \
        --step 'restart-program node=archive program=paused-daemon' --step 'partition node=worker' \
        --step 'up change=slow-schema + partition node=migrate' --step 'stop + partition node=api' \
        --step 'drain node=worker' --step scale-members --step 'down then=second-checkout' --step replace-node
    tests "observer on generated files" "${OBSERVE_ORDINARY[@]}" --seeds 2 3 --steps 8
}

suite_deep_site() {
    has_prerequisites s3-server || return 0
    tests "observer on a site" "${OBSERVE_SITE[@]}" "${PLAIN_SITE[@]}" --step drain --step rotate-secret \
        --step restart-program --step power-cut --step power-cut-primary-holder --step drain
    # The partition ends right after the failover, while the former primary may not know of it yet.
    tests "observer on a split site" "${OBSERVE_SITE[@]}" "${PLAIN_SITE[@]}" \
        --step 'partition node=primary length=long direction=both'
}

suite_deep_site_recovery() {
    has_prerequisites s3-server || return 0
    # The first primary dies right after `up --wait`. The updates need members that find each other's new addresses.
    tests "observer on a new site" "${OBSERVE_SITE[@]}" "${PLAIN_SITE[@]}" --step 'replace-node node=primary' \
        --step 'up change=db,etcd' --step 'up change=db,etcd'
    # The first `up` creates the repository for all three members.
    tests "observer on a rebuilt site" "${OBSERVE_SITE[@]}" --setup 'disks=own migration=job snapshot=no backups=scheduled recipe=2' \
        --step revert --step 'stale-standby then=stop' --step 'scale-members replicas=1' --step rebuild
}

suite_deep_site_recipe() {
    has_prerequisites s3-server || return 0
    tests "observer on the recipe" "${OBSERVE_SITE[@]}" "${PLAIN_SITE[@]}" --step shrink-and-grow --step import-database \
        --step 'configure what=password' --step psql --step 'configure what=setting' --step 'configure what=extension' \
        --step 'configure what=wrong-setting' --step 'configure what=wrong-extension' --step down-with-volumes
    tests "observer on a recipe with snapshots" "${OBSERVE_SITE[@]}" \
        --setup 'disks=own migration=job snapshot=yes backups=scheduled recipe=2' --step shrink-and-grow
}

suite_deep_site_archive() {
    has_prerequisites s3-server || return 0
    tests "observer on the archive" "${OBSERVE_SITE[@]}" "${PLAIN_SITE[@]}" --step 'restore-to-time undo=yes' \
        --step 'restore-to-time to=before-failover' --step 'restore-to-time to=after-failover' \
        --step 'restore-to-time to=earlier' --step 'refused-restore reason=too-early' --step 'refused-restore reason=future' \
        --step 'refused-restore reason=archive-refuses' --step second-project --step 'second-project key=wrong' \
        --step 'failing-archive how=hangs' --step mistyped-archive --step rebuild-from-archive
}

suite_deep_site_proof() {
    has_prerequisites s3-server || return 0
    tests "observer on a damaged archive" "${OBSERVE_SITE[@]}" "${PLAIN_SITE[@]}" --step test-restore \
        --step 'damage-archive how=delete file=backup then=accept' --step 'damage-archive how=corrupt file=wal then=repair' \
        --step 'damage-archive how=corrupt file=metadata' --step 'logical-slot change=restart' \
        --step 'logical-slot change=power-cut' --step hung-primary --step 'pause-machine length=long' \
        --step 'one-way-partition direction=in' --step 'one-way-partition direction=out'
    tests "observer on an upgraded recipe" "${OBSERVE_SITE[@]}" \
        --setup 'disks=own migration=job snapshot=no backups=manual recipe=1' --step 'restore-to-time to=earlier undo=no'
}

suite_deep_upgrade() {
    tests "upgrade of the shop" upgrade_last_release "${OBSERVE[@]}" --seeds 12 --setup 'disks=own migration=job' \
        --step 'power-cut node=owner' --step restore --step rollback-commit
    has_prerequisites s3-server || return 0
    tests "upgrade of the site" upgrade_last_release "${OBSERVE_SITE[@]}" \
        --setup 'disks=own migration=job snapshot=no backups=scheduled recipe=2' \
        --step power-cut-primary-holder --step 'restore-to-time to=recent undo=no'
}

# upgrade_last_release COMMAND...: runs the observer on a cluster that the last release has set up.
upgrade_last_release() {
    local binary
    binary=$(tests/released/build.sh) || return
    "$@" --upgrade-from "$binary"
}
