# PostgreSQL, Patroni and etcd from Debian's packages. Use no Patroni before 4.0.6: when a partition ends, the former
# primary can take its role back, and the rows that were committed without it are lost.
FROM debian:13-slim
RUN apt-get update \
    && apt-get install -y --no-install-recommends curl etcd-client etcd-server patroni postgresql-17 python3-etcd \
    && rm -rf /var/lib/apt/lists/* /var/lib/postgresql/17
ENV PATH=/usr/lib/postgresql/17/bin:$PATH
