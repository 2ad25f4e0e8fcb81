# PostgreSQL, Patroni and etcd from Debian's packages.
FROM debian:12-slim
RUN apt-get update \
    && apt-get install -y --no-install-recommends curl etcd-client etcd-server patroni postgresql-15 python3-etcd \
    && rm -rf /var/lib/apt/lists/* /var/lib/postgresql/15
ENV PATH=/usr/lib/postgresql/15/bin:$PATH
