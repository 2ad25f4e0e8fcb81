# The settings that all replicas share. start-patroni.sh adds the name and the passwords.
scope: db
etcd3:
  hosts: [etcd1:2379, etcd2:2379, etcd3:2379]
restapi:
  listen: 0.0.0.0:8008

bootstrap:
  # These apply at the first start. Change them later with `patronictl edit-config`.
  dcs:
    # The seconds after which a dead primary is replaced.
    ttl: 20
    loop_wait: 1
    retry_timeout: 8
    # A commit returns only when another node has it, and only such a node becomes the primary.
    synchronous_mode: true
    synchronous_mode_strict: true
    # It waits for both replicas while they run. Then the one that is ahead is promoted, and the other needs no rewind.
    synchronous_node_count: 2
    # The primary keeps its role without etcd, as long as it reaches all replicas.
    failsafe_mode: true
    postgresql:
      use_pg_rewind: true
      parameters:
        wal_keep_size: 1GB
        # A dead replica cannot fill the disks of the others.
        max_slot_wal_keep_size: 10GB
        # Commits wait this long for a replica whose node has died.
        wal_sender_timeout: 10s
        # A replica may reach a new primary before its slot exists. Commits wait until it tries again.
        wal_retrieve_retry_interval: 200ms
  initdb: [data-checksums, {encoding: UTF8}, {locale: C.UTF-8}]

postgresql:
  listen: 0.0.0.0:5432
  data_dir: /var/lib/postgresql/data
  pgpass: /tmp/pgpass
  basebackup: {checkpoint: fast}
  parameters:
    unix_socket_directories: /tmp
  pg_hba:
    - local all all trust
    - host replication replicator all scram-sha-256
    - host all all all scram-sha-256
  authentication:
    superuser: {username: postgres}
    replication: {username: replicator}
