# Redis on three nodes, with automatic failover by Sentinel.
#
#     REDIS_PASSWORD=... fizz up --wait
#
# Services on the network `default` write to `primary.redis:6379`, and need no support for Sentinel. Redis replicates
# asynchronously: a write survives the loss of the primary's node only once `WAIT 1 TIMEOUT` has returned 1 or more.
name: redis

x-common: &common
  image: redis:7
  user: redis
  configs: [check-health.sh, common.sh, start-redis.sh, start-sentinel.sh, switch-over.sh]
  secrets: [password]
  init: true
  restart: always
  deploy: {replicas: 3}

services:
  redis:
    <<: *common
    hostname: redis{{.Task.Slot}}
    command: [sh, /start-redis.sh]
    volumes: [data:/data]
    # An update replaces the Sentinels first, as a switchover needs them.
    depends_on: [sentinel]
    pre_stop:
      - command: [sh, /switch-over.sh]
    stop_grace_period: 1m
    # The start period is the time that a new replica has to copy the data.
    healthcheck: {test: [CMD, sh, /check-health.sh], interval: 5s, start_period: 1h, start_interval: 1s}
    x-fizz:
      group: redis
      # A restart does not help a replica that cannot replicate, so an unhealthy member keeps running.
      health: {failed_after: 1000000}
      primary: {test: . /common.sh && accepts_writes}

  sentinel:
    <<: *common
    hostname: sentinel{{.Task.Slot}}
    command: [sh, /start-sentinel.sh]
    volumes: [sentinel:/data]
    healthcheck:
      test: . /common.sh && redis-cli -p 26379 sentinel ckquorum redis | grep -q ^OK
      interval: 5s
      start_period: 5m
      start_interval: 1s
    x-fizz:
      group: sentinel
      # The other Sentinels never close their connections.
      ingress: {drain: 1s}
      health: {failed_after: 120}

volumes:
  data: {x-fizz: {sharing: per_replica}}
  # The Sentinels only know the roles of the members, so they start empty when the data is restored.
  sentinel: {x-fizz: {sharing: per_replica, derived_from: data}}

secrets:
  # Sentinel stores it at the first start. Use only letters and digits.
  password: {environment: REDIS_PASSWORD}

configs:
  check-health.sh: {file: ./check-health.sh}
  common.sh: {file: ./common.sh}
  start-redis.sh: {file: ./start-redis.sh}
  start-sentinel.sh: {file: ./start-sentinel.sh}
  switch-over.sh: {file: ./switch-over.sh}
