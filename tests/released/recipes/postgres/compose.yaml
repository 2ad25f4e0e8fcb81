# PostgreSQL on three nodes, with synchronous replication and automatic failover by Patroni.
#
#     POSTGRES_PASSWORD=... fizz up --wait
#
# Services on the network `default` write to `primary.db:5432`, and may read from `replicas.db:5432`.
name: postgres

services:
  db:
    build: .
    user: postgres
    hostname: db{{.Task.Slot}}
    command: [sh, /start-patroni.sh]
    configs: [check-health.sh, patroni.yml, run-patroni.py, start-patroni.sh, switch-over.sh]
    secrets: [password]
    volumes: [data:/var/lib/postgresql]
    networks: [default, etcd]
    # An update replaces etcd first, as a switchover needs it.
    depends_on: [etcd]
    shm_size: 256m
    init: true
    restart: always
    pre_stop:
      - command: [sh, /switch-over.sh]
    stop_grace_period: 1m
    # The start period is the time that a new replica has to copy the data.
    healthcheck: {test: [CMD, sh, /check-health.sh], interval: 5s, start_period: 1h, start_interval: 1s}
    deploy: {replicas: 3}
    x-fizz:
      group: db
      # A restart does not help a standby that cannot replicate, so an unhealthy member keeps running.
      health: {failed_after: 1000000}
      primary: {http: {port: 8008, path: /writable}, interval: 500ms}

  etcd:
    build: .
    user: etcd
    hostname: etcd{{.Task.Slot}}
    command: [sh, /start-etcd.sh]
    configs: [start-etcd.sh, hand-over-etcd.sh]
    volumes: [etcd:/var/lib/etcd]
    networks: [etcd]
    init: true
    restart: always
    pre_stop:
      - command: [sh, /hand-over-etcd.sh]
    # While etcd shuts down, it answers with an error on which Patroni stops the primary. After a kill, which etcd is
    # made to survive, Patroni asks another member.
    stop_signal: SIGKILL
    deploy: {replicas: 3}
    x-fizz:
      group: etcd
      # The other members never close their connections.
      ingress: {drain: 1s}
      health: {http: {port: 2379, path: /health}, interval: 5s, start_period: 5m, start_interval: 1s, failed_after: 120}

networks:
  # etcd has no password, so only the database reaches it.
  etcd: {internal: true}

volumes:
  data: {x-fizz: {sharing: per_replica}}
  # etcd only has the roles of the members, so it starts empty when the database is restored.
  etcd: {x-fizz: {sharing: per_replica, derived_from: data}}

secrets:
  # PostgreSQL stores it at the first start. To change it, alter the roles `postgres` and `replicator` first.
  password: {environment: POSTGRES_PASSWORD}

configs:
  check-health.sh: {file: ./check-health.sh}
  hand-over-etcd.sh: {file: ./hand-over-etcd.sh}
  patroni.yml: {file: ./patroni.yml}
  run-patroni.py: {file: ./run-patroni.py}
  start-etcd.sh: {file: ./start-etcd.sh}
  start-patroni.sh: {file: ./start-patroni.sh}
  switch-over.sh: {file: ./switch-over.sh}
