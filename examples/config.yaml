# Configuration of `fizz daemon`, read from /etc/fizz/config.yaml or where --config says.
#
# Every key is here with its default, so this file as it stands changes nothing. Keys that begin with # have a default
# that depends on the machine; their values are examples. A flag of `fizz daemon` wins over its environment variable, and
# that over this file. Changes take effect when the daemon is restarted, which does not touch containers.

# This machine as a member of the cluster.
node:
  # The node's name in listings and placement rules. Default: the host name up to its first dot.
  # --node-name, FIZZ_NODE_NAME
  #name: kitchen
  # Labels for placement rules. Those of the flag and the variable are added, and win. Default: none.
  # --label KEY=VALUE (repeated), FIZZ_NODE_LABELS=KEY=VALUE,...
  #labels: {zone: cellar, disk: ssd}

cluster:
  # The cluster's name. It is fixed by the first start with a new data_dir: later another name is refused.
  # --cluster-name, FIZZ_CLUSTER_NAME
  name: fizz
  # The address and port, TCP and UDP, on which the node listens for other nodes.
  # --cluster-listen, FIZZ_CLUSTER_LISTEN
  listen: 0.0.0.0:7780
  # What other nodes dial, if that is not the node's own address, as behind a router that forwards a port. Default: the
  # node's own address. --cluster-advertise, FIZZ_CLUSTER_ADVERTISE
  #advertise: 192.0.2.7:7780
  # How soon the node considers others unreachable and dead. What one node finds holds for all, so the cluster is as hasty
  # as its hastiest node.
  membership:
    # The defaults of the keys below: `lan` for machines in one data centre, which are written here, or `wan` for machines
    # that are far from each other (period 3s, answer_min 250ms, answer_max 750ms, doubt 4s, dead_after 15s,
    # watch_interval 1s).
    profile: lan
    # The time in which each node is probed once. Half of it finds a crash that much sooner, for twice the bytes. 200ms to
    # 1m.
    period: 1s
    # The shortest wait for an answer; the wait follows how fast earlier answers were. 10ms up to answer_max.
    answer_min: 80ms
    # The longest wait for an answer. At most a quarter of period.
    answer_max: 250ms
    # How many other nodes are asked to probe one that did not answer. 1 to 8.
    helpers: 3
    # How many nodes must miss one for it to be unreachable at once. 1 to helpers + 1.
    accusers: 3
    # After how long it is unreachable if fewer miss it and it stays silent.
    doubt: 1200ms
    # How long a node is unreachable before it is dead, and its containers move. More than doubt.
    dead_after: 4s
    # How many nodes keep probing an unreachable one, and may declare it dead. 1 to 16.
    watchers: 5
    # The time between two such probes by one node. answer_min up to a quarter of dead_after.
    watch_interval: 250ms
    # The time between two probes of dead nodes, which find the others after a partition.
    dead_interval: 5s
    # For how long a dead node is probed.
    dead_probed: 24h
    # How often news is repeated on later probes and answers, against packet loss. 0 to 16.
    repeats: 4

network:
  # How containers' networks are made. `bridge`: by the runtime, each on one node. `wireguard`: over all nodes, encrypted by
  # the kernel's WireGuard (Linux 5.6 or newer). `userspace`: the same by a process, slower, for kernels without WireGuard.
  # `auto`: `bridge` on a node alone, in a cluster the first of the other two that works.
  # --network-driver, FIZZ_NETWORK_DRIVER
  driver: auto
  # The addresses of the cluster's containers: a private range that no machine has a route to. The same on all nodes.
  # --network-overlay, FIZZ_NETWORK_OVERLAY
  overlay: 10.100.0.0/16
  # The prefix length of the address blocks that nodes claim, as many as they need: 24 is for 253 containers each. The same
  # on all nodes. --network-node-prefix, FIZZ_NETWORK_NODE_PREFIX
  node_prefix: 24
  # The UDP port for containers' traffic between nodes. --network-port, FIZZ_NETWORK_PORT
  port: 7781
  # The largest packet between containers, from 1280 bytes. Lower it on all nodes if a link between them takes less and does
  # not say so; `fizz doctor` tells by how much. Default: the MTU of the machine's default route less 80 for WireGuard.
  # --network-mtu, FIZZ_NETWORK_MTU
  #mtu: 1420
  # Which replicas come first when this node's containers resolve a service: `rotated`, each in turn; `nearest-first`, those on
  # this node. --network-dns-order, FIZZ_NETWORK_DNS_ORDER
  dns_order: rotated
  # What carries published ports in the mesh: `auto`, eBPF programs, or the firewall if the kernel does not take them;
  # `firewall`, always that: slower, and replicas on other nodes do not see the client's address.
  # --network-ingress, FIZZ_NETWORK_INGRESS
  ingress: auto

runtime:
  # The container runtime: `docker` (20.10 or newer), `podman` (4.0 or newer), `containerd` (1.6 or newer), or `auto`, the
  # first of Docker and Podman that answers when the daemon starts, and containerd if neither is installed. `none`: the node
  # runs no containers. --runtime, FIZZ_RUNTIME_KIND
  kind: auto
  # The runtime's socket. Default: where its package puts it, /var/run/docker.sock or /run/podman/podman.sock.
  # --runtime-socket, FIZZ_RUNTIME_SOCKET
  #socket: /var/run/docker.sock
  # Credential helpers by registry, like `credHelpers` in Docker's config.json. For such a registry the node runs
  # `docker-credential-NAME`, which must be in the daemon's $PATH and logged in. Without credentials from it, and for all other
  # registries, those of whoever ran `fizz up` are used. Default: none.
  #credential_helpers: {123456789012.dkr.ecr.eu-central-1.amazonaws.com: ecr-login}

# GPUs and other devices, which services reserve.
devices:
  # The directories with specs of the Container Device Interface (CDI), with commas between them. A later one wins.
  cdi_dirs: /etc/cdi, /var/run/cdi
  # Where NVIDIA's driver lists its GPUs. Docker can use them without a CDI spec.
  nvidia_dir: /proc/driver/nvidia/gpus
  # How many of each kind services can reserve here with `generic_resources`. Default: none.
  #generic_resources: {gpu: 2, licence: 5}

# The HTTP API, which `fizz up` and all other commands use. Who can open its Unix socket can do everything root can, as with
# Docker's.
api:
  # The API's Unix socket. --api-socket, FIZZ_API_SOCKET
  socket: /run/fizz/fizz.sock
  # The group whose members may use it; if the group does not exist, only root can. --api-group, FIZZ_API_GROUP
  group: fizz
  # The socket's file mode, in octal. --api-mode, FIZZ_API_MODE
  mode: "0660"
  # The address and port, TCP, on which machines use the API by TLS, with tokens of `fizz access create`. Default: none.
  # --api-listen, FIZZ_API_LISTEN
  #listen: 0.0.0.0:7782
  # The certificate that they are shown, as PEM, with those between it and its authority. It is read again each hour.
  # Default: one of the cluster's own authority. --api-certificate, FIZZ_API_CERTIFICATE
  #certificate: /etc/fizz/api.crt
  # The private key of that certificate, as PEM. Default: none. --api-key, FIZZ_API_KEY
  #key: /etc/fizz/api.key

# Images: those that the cluster stores itself (`fizz up --build`, `fizz image push`), and those from registries.
images:
  # How many nodes keep a copy of each deployed image of the cluster, besides those that built or run it. Use the same
  # number on all nodes.
  copies: 2
  # How long an image that Fizz pulled from a registry may be unused before it is removed from the engine. The last ten
  # versions of a deployment count as use. Default: none; then such images stay.
  #keep: 7d

# The HTTP proxy, which runs while a service has routes (`x-fizz.http`, or labels for Traefik, nginx-proxy or Caddy).
http:
  # Whether this node serves routes. Turn it off where a proxy of your own is to have ports 80 and 443.
  # --http-enabled, FIZZ_HTTP_ENABLED
  enabled: true
  # The address and port for HTTP. `[::]` is every address of both families. --http-listen, FIZZ_HTTP_LISTEN
  listen: "[::]:80"
  # The address and port for HTTPS. --http-listen-tls, FIZZ_HTTP_LISTEN_TLS
  listen_tls: "[::]:443"
  # The port at which clients reach `listen_tls`, which redirects from HTTP name. --http-redirect-port,
  # FIZZ_HTTP_REDIRECT_PORT
  redirect_port: 443
  # The addresses and ranges of load balancers in front of this node, separated by commas. Their `X-Forwarded-*` headers
  # are believed; those of other clients are replaced. Default: none. --http-trusted-proxies, FIZZ_HTTP_TRUSTED_PROXIES
  #trusted_proxies: 10.0.0.0/8, 192.0.2.7

# What the node counts, for Prometheus. The API has it, too.
metrics:
  # The address and port, TCP, on which the node serves its metrics over plain HTTP, and nothing else. Its clients can
  # read the names of projects, services, containers and nodes, and how busy they are: choose an address of a private network,
  # or 127.0.0.1. Default: none. --metrics-listen, FIZZ_METRICS_LISTEN
  #listen: 10.0.0.5:9464

# Upgrades of the whole cluster (`fizz cluster upgrade`).
upgrades:
  # Public keys of minisign, by any names. If there are any, this node runs only programs that one of them has signed, even
  # if the other members accept others. Default: none; then the program needs no signature.
  #trusted_keys: {releases: RWRQ2FjgmF7Mf4PXYeGpl1lL/H1vKzVCc2Rjbojkb1/v3kkDNN3LVZXJ}

# The node's keys, the cluster's state and containers' config files: what a backup needs. Readable by root only; one daemon at
# a time. --data-dir, FIZZ_DATA_DIR
data_dir: /var/lib/fizz

# What a reboot may remove: containers' secrets, in memory only. --run-dir, FIZZ_RUN_DIR
run_dir: /run/fizz

# Logs go to standard error.
logging:
  # What is logged: `error`, `warn`, `info` (what a user would notice), `debug` or `trace` (libraries, too). Secrets never are.
  # --log-level, FIZZ_LOGGING_LEVEL
  level: info
  # `text` for people, or `json`: one document a line. --log-format, FIZZ_LOGGING_FORMAT
  format: text
