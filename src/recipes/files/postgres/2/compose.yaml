# PostgreSQL 17 with automatic failover by Patroni, and with continuous archiving by pgBackRest.
#
# Services on the network `default` connect to `db:5432` with the password in the secret `postgres_password`.
# `fizz exec db dbctl --help` lists the commands for backups and restores.

x-common: &common
  build:
    context: .
    args: {PACKAGES: "${POSTGRES_PACKAGES:-}", IMAGE_DATE: "${POSTGRES_IMAGE_DATE:-}"}
  init: true
  restart: always
  deploy:
    replicas: ${POSTGRES_MEMBERS:-1}

services:
  db:
    <<: *common
    user: postgres
    hostname: db{{.Task.Slot}}
    entrypoint: [python3, -m, recipe.member]
    environment:
      PYTHONPATH: /opt/postgres
      PATRONICTL_CONFIG_FILE: /tmp/patroni.yml
      PGBACKREST_CONFIG: /dev/shm/pgbackrest.conf
      PGHOST: /tmp
      PGSERVICEFILE: /tmp/pg_service.conf
      PGSERVICE: application
      POSTGRES_PROJECT: ${COMPOSE_PROJECT_NAME}
      POSTGRES_MEMBERS: ${POSTGRES_MEMBERS:-1}
      # Under their own names, these would hide the variables of the service's `env_file`.
      PROJECT_POSTGRES_DB: ${POSTGRES_DB:-}
      PROJECT_POSTGRES_USER: ${POSTGRES_USER:-}
      PROJECT_POSTGRES_SETTINGS: ${POSTGRES_SETTINGS:-}
      PROJECT_POSTGRES_EXTENSIONS: ${POSTGRES_EXTENSIONS:-}
      PROJECT_POSTGRES_ROLES: ${POSTGRES_ROLES:-}
      PROJECT_POSTGRES_DATABASES: ${POSTGRES_DATABASES:-}
      PROJECT_POSTGRES_INITDB_ARGS: ${POSTGRES_INITDB_ARGS:-}
      PROJECT_POSTGRES_FAILOVER_SECONDS: ${POSTGRES_FAILOVER_SECONDS:-}
      PROJECT_POSTGRES_ARCHIVE: ${POSTGRES_ARCHIVE:-}
      PROJECT_POSTGRES_ARCHIVE_DAYS: ${POSTGRES_ARCHIVE_DAYS:-}
      PROJECT_POSTGRES_VERIFY_DAYS: ${POSTGRES_VERIFY_DAYS:-}
      PROJECT_POSTGRES_TEST_RESTORE_DAYS: ${POSTGRES_TEST_RESTORE_DAYS:-}
      PROJECT_POSTGRES_S3_REGION: ${POSTGRES_S3_REGION:-}
      PROJECT_POSTGRES_COPY_OF: ${POSTGRES_COPY_OF:-}
    secrets: [postgres_password, postgres_archive_key, postgres_s3_access_key, postgres_s3_secret_key]
    volumes: [database:/var/lib/postgresql]
    networks: [default, etcd]
    # An update replaces etcd first, as a switchover needs it.
    depends_on: [etcd]
    shm_size: 256m
    pre_stop:
      - command: [sh, /opt/postgres/switch-over.sh, "${POSTGRES_MEMBERS:-1}"]
    stop_grace_period: 1m
    # The start period is the time that a new replica has to copy the data.
    healthcheck: {test: [CMD, sh, /opt/postgres/check-health.sh], interval: 5s, start_period: 1h, start_interval: 1s}
    x-fizz:
      group: db
      # A restart does not help a standby that cannot replicate, so an unhealthy member keeps running.
      health: {failed_after: 1000000}
      primary: {http: {port: 8008, path: /writable}, interval: 500ms, service_name: true}
      monitor:
        test: "grep -hs . /tmp/measurements; ! grep -hs . /tmp/problems/*"
        interval: 10s
        retries: 2
        measurements: true
    configs:
      - {source: postgres-dbctl, target: /opt/postgres/dbctl, mode: 0o555}
      - {source: postgres-check-health.sh, target: /opt/postgres/check-health.sh}
      - {source: postgres-copy-primary.sh, target: /opt/postgres/copy-primary.sh}
      - {source: postgres-fetch-wal.sh, target: /opt/postgres/fetch-wal.sh}
      - {source: postgres-pgbackrest-push.sh, target: /opt/postgres/pgbackrest-push.sh}
      - {source: postgres-run-init-scripts.sh, target: /opt/postgres/run-init-scripts.sh}
      - {source: postgres-switch-over.sh, target: /opt/postgres/switch-over.sh}
      - {source: postgres-archive.py, target: /opt/postgres/recipe/archive.py}
      - {source: postgres-archive_commands.py, target: /opt/postgres/recipe/archive_commands.py}
      - {source: postgres-archiver.py, target: /opt/postgres/recipe/archiver.py}
      - {source: postgres-auto_conf.py, target: /opt/postgres/recipe/auto_conf.py}
      - {source: postgres-backups.py, target: /opt/postgres/recipe/backups.py}
      - {source: postgres-commands.py, target: /opt/postgres/recipe/commands.py}
      - {source: postgres-data_commands.py, target: /opt/postgres/recipe/data_commands.py}
      - {source: postgres-dump.py, target: /opt/postgres/recipe/dump.py}
      - {source: postgres-entrypoint.py, target: /opt/postgres/recipe/entrypoint.py}
      - {source: postgres-etcd.py, target: /opt/postgres/recipe/etcd.py}
      - {source: postgres-failover.py, target: /opt/postgres/recipe/failover.py}
      - {source: postgres-findings.py, target: /opt/postgres/recipe/findings.py}
      - {source: postgres-generation.py, target: /opt/postgres/recipe/generation.py}
      - {source: postgres-import_plan.py, target: /opt/postgres/recipe/import_plan.py}
      - {source: postgres-importing.py, target: /opt/postgres/recipe/importing.py}
      - {source: postgres-initialization.py, target: /opt/postgres/recipe/initialization.py}
      - {source: postgres-masking.py, target: /opt/postgres/recipe/masking.py}
      - {source: postgres-member.py, target: /opt/postgres/recipe/member.py}
      - {source: postgres-patroni_config.py, target: /opt/postgres/recipe/patroni_config.py}
      - {source: postgres-postgres.py, target: /opt/postgres/recipe/postgres.py}
      - {source: postgres-primary.py, target: /opt/postgres/recipe/primary.py}
      - {source: postgres-problems.py, target: /opt/postgres/recipe/problems.py}
      - {source: postgres-recovery.py, target: /opt/postgres/recipe/recovery.py}
      - {source: postgres-reports.py, target: /opt/postgres/recipe/reports.py}
      - {source: postgres-restore_test.py, target: /opt/postgres/recipe/restore_test.py}
      - {source: postgres-roles.py, target: /opt/postgres/recipe/roles.py}
      - {source: postgres-run_patroni.py, target: /opt/postgres/recipe/run_patroni.py}
      - {source: postgres-settings.py, target: /opt/postgres/recipe/settings.py}
      - {source: postgres-slots.py, target: /opt/postgres/recipe/slots.py}
      - {source: postgres-targets.py, target: /opt/postgres/recipe/targets.py}
      - {source: postgres-verification.py, target: /opt/postgres/recipe/verification.py}
      - {source: postgres-volume.py, target: /opt/postgres/recipe/volume.py}
      - {source: postgres-wal.py, target: /opt/postgres/recipe/wal.py}

  etcd:
    <<: *common
    user: etcd
    hostname: etcd{{.Task.Slot}}
    command: [python3, -m, recipe.etcd_member]
    environment:
      PYTHONPATH: /opt/postgres
      POSTGRES_MEMBERS: ${POSTGRES_MEMBERS:-1}
    volumes: [etcd:/var/lib/etcd]
    networks: [etcd]
    pre_stop:
      - command: [sh, /opt/postgres/hand-over-etcd.sh, "${POSTGRES_MEMBERS:-1}"]
    stop_grace_period: 30s
    # While etcd shuts down, it answers with an error on which Patroni stops the primary. After a kill, which etcd is
    # made to survive, Patroni asks another member.
    stop_signal: SIGKILL
    x-fizz:
      group: etcd
      # The other members never close their connections.
      ingress: {drain: 1s}
      health: {http: {port: 2379, path: /health}, interval: 5s, start_period: 5m, start_interval: 1s, failed_after: 120}
    configs:
      - {source: postgres-dbctl, target: /opt/postgres/dbctl, mode: 0o555}
      - {source: postgres-hand-over-etcd.sh, target: /opt/postgres/hand-over-etcd.sh}
      - {source: postgres-etcd.py, target: /opt/postgres/recipe/etcd.py}
      - {source: postgres-etcd_member.py, target: /opt/postgres/recipe/etcd_member.py}
      - {source: postgres-problems.py, target: /opt/postgres/recipe/problems.py}
      - {source: postgres-settings.py, target: /opt/postgres/recipe/settings.py}

networks:
  # etcd has no password, so only the database reaches it.
  etcd: {internal: true}

volumes:
  database: {x-fizz: {sharing: per_replica}}
  # etcd only has the roles of the members, so it starts empty when the volume `database` is restored.
  etcd: {x-fizz: {sharing: per_replica, derived_from: database}}

secrets:
  postgres_password: {x-fizz: {generate: true}}
  postgres_archive_key: {environment: POSTGRES_ARCHIVE_KEY}
  postgres_s3_access_key: {environment: POSTGRES_S3_ACCESS_KEY}
  postgres_s3_secret_key: {environment: POSTGRES_S3_SECRET_KEY}

configs:
  postgres-dbctl: {file: ./dbctl}
  postgres-check-health.sh: {file: ./check-health.sh}
  postgres-copy-primary.sh: {file: ./copy-primary.sh}
  postgres-fetch-wal.sh: {file: ./fetch-wal.sh}
  postgres-hand-over-etcd.sh: {file: ./hand-over-etcd.sh}
  postgres-pgbackrest-push.sh: {file: ./pgbackrest-push.sh}
  postgres-run-init-scripts.sh: {file: ./run-init-scripts.sh}
  postgres-switch-over.sh: {file: ./switch-over.sh}
  postgres-archive.py: {file: ./recipe/archive.py}
  postgres-archive_commands.py: {file: ./recipe/archive_commands.py}
  postgres-archiver.py: {file: ./recipe/archiver.py}
  postgres-auto_conf.py: {file: ./recipe/auto_conf.py}
  postgres-backups.py: {file: ./recipe/backups.py}
  postgres-commands.py: {file: ./recipe/commands.py}
  postgres-data_commands.py: {file: ./recipe/data_commands.py}
  postgres-dump.py: {file: ./recipe/dump.py}
  postgres-entrypoint.py: {file: ./recipe/entrypoint.py}
  postgres-etcd.py: {file: ./recipe/etcd.py}
  postgres-etcd_member.py: {file: ./recipe/etcd_member.py}
  postgres-failover.py: {file: ./recipe/failover.py}
  postgres-findings.py: {file: ./recipe/findings.py}
  postgres-generation.py: {file: ./recipe/generation.py}
  postgres-import_plan.py: {file: ./recipe/import_plan.py}
  postgres-importing.py: {file: ./recipe/importing.py}
  postgres-initialization.py: {file: ./recipe/initialization.py}
  postgres-masking.py: {file: ./recipe/masking.py}
  postgres-member.py: {file: ./recipe/member.py}
  postgres-patroni_config.py: {file: ./recipe/patroni_config.py}
  postgres-postgres.py: {file: ./recipe/postgres.py}
  postgres-primary.py: {file: ./recipe/primary.py}
  postgres-problems.py: {file: ./recipe/problems.py}
  postgres-recovery.py: {file: ./recipe/recovery.py}
  postgres-reports.py: {file: ./recipe/reports.py}
  postgres-restore_test.py: {file: ./recipe/restore_test.py}
  postgres-roles.py: {file: ./recipe/roles.py}
  postgres-run_patroni.py: {file: ./recipe/run_patroni.py}
  postgres-settings.py: {file: ./recipe/settings.py}
  postgres-slots.py: {file: ./recipe/slots.py}
  postgres-targets.py: {file: ./recipe/targets.py}
  postgres-verification.py: {file: ./recipe/verification.py}
  postgres-volume.py: {file: ./recipe/volume.py}
  postgres-wal.py: {file: ./recipe/wal.py}
