# Configuration of `fizz daemon`, read from /etc/fizz/config.yaml or the file given with --config.
#
# Every key is listed with its default, so this file changes nothing as it is. Keys that are commented out have a default
# that depends on the machine, and their values are examples. Flags override environment variables, which override this
# file. Changes take effect when the daemon restarts. Containers keep running.

# This node.
node:
  # The node's name, used in listings and placement rules. Default: the host name up to its first dot.
  # --node-name, FIZZ_NODE_NAME
  #name: kitchen
  # Labels for placement rules. Labels from the flag or the variable are added to these and override them.
  # Default: none.
  # --label KEY=VALUE (repeated), FIZZ_NODE_LABELS=KEY=VALUE,...
  #labels: {zone: cellar, disk: ssd}

cluster:
  # The cluster's name. It is set on the first start with a new data_dir and can't be changed later.
  # --cluster-name, FIZZ_CLUSTER_NAME
  name: fizz
  # The address and port (TCP and UDP) on which the node listens for other nodes. `0.0.0.0` includes IPv6 if a
  # member is reached over it.
  # --cluster-listen, FIZZ_CLUSTER_LISTEN
  listen: 0.0.0.0:7780
  # The address that other nodes connect to, if it differs from the node's own, for example behind a router that
  # forwards a port. Default: the node's own address.
  # --cluster-advertise, FIZZ_CLUSTER_ADVERTISE
  #advertise: 192.0.2.7:7780
  # How quickly this node declares others unreachable or dead. One node's verdict applies to the whole cluster, so the
  # node with the shortest timeouts sets the pace.
  membership:
    # Sets the defaults of the keys below. Use `lan` (the values shown here) for machines in one data centre, or `wan`
    # for machines that are far apart (period 3s, probe_timeout_min 250ms, probe_timeout_max 750ms, suspicion_timeout
    # 4s, dead_after 15s, watch_interval 1s).
    profile: lan
    # How often each node is probed. Halving it detects a crash that much sooner and doubles the traffic. From 200ms to
    # 1m.
    period: 1s
    # The minimum probe timeout. The actual timeout adapts to earlier response times. From 10ms to probe_timeout_max.
    probe_timeout_min: 80ms
    # The maximum probe timeout. At most a quarter of period.
    probe_timeout_max: 250ms
    # How many other nodes are asked to probe a node that did not respond. From 1 to 8.
    indirect_probes: 3
    # How many nodes must fail to reach a node for it to be marked unreachable immediately. From 1 to indirect_probes +
    # 1.
    accusers: 3
    # How long a node can stay silent before it is marked unreachable, if fewer nodes than that failed to reach it.
    suspicion_timeout: 1200ms
    # How long a node can be unreachable before it is declared dead and its stateless servers move. Must be
    # longer than suspicion_timeout.
    dead_after: 4s
    # How many nodes keep probing an unreachable node and can declare it dead. From 1 to 16.
    watchers: 5
    # How often each of those nodes probes it. From probe_timeout_min to a quarter of dead_after.
    watch_interval: 250ms
    # How often dead nodes are probed. These probes reconnect the cluster after a partition.
    dead_interval: 5s
    # How long a dead node is probed often. Afterwards, it is probed less often, until it returns or you remove it.
    probe_dead_for: 24h
    # How many times a membership update is repeated on later probes and responses, in case of packet loss. From 0 to
    # 16.
    retransmits: 4

network:
  # The container network driver. `bridge` uses the runtime's networks, each limited to one node. `wireguard` spans all
  # nodes and is encrypted by kernel WireGuard (Linux 5.6 or newer). `userspace` does the same in a process; it is
  # slower, and meant for kernels without WireGuard. `auto` uses `bridge` on a single node, and in a cluster the first
  # of the other two that works.
  # --network-driver, FIZZ_NETWORK_DRIVER
  driver: auto
  # The address range for the cluster's containers. Use a private range that no machine has a route to. Must be the same
  # on all nodes.
  # --network-overlay, FIZZ_NETWORK_OVERLAY
  overlay: 10.100.0.0/16
  # The prefix length of the address blocks that nodes claim as needed. A /24 block holds 253 containers. Must be the
  # same on all nodes.
  # --network-node-prefix, FIZZ_NETWORK_NODE_PREFIX
  node_prefix: 24
  # The UDP port for container traffic between nodes.
  # --network-port, FIZZ_NETWORK_PORT
  port: 7781
  # The MTU of container networks, at least 1280 bytes. If a link between the nodes silently drops large
  # packets, they lower the MTU of the mesh by themselves. Default: the MTU of the machine's default route minus 80 for
  # WireGuard.
  # --network-mtu, FIZZ_NETWORK_MTU
  #mtu: 1420
  # The order of replicas when a container on this node resolves a service. `rotated` is round-robin; `nearest-first`
  # puts this node's replicas first.
  # --network-dns-order, FIZZ_NETWORK_DNS_ORDER
  dns_order: rotated
  # How published ports are forwarded in the mesh. `auto` uses eBPF, or the firewall if the kernel rejects the eBPF
  # programs. `firewall` always uses the firewall, which is slower and hides the client's address from replicas on other
  # nodes.
  # --network-ingress, FIZZ_NETWORK_INGRESS
  ingress: auto

runtime:
  # The container runtime: `docker` (20.10 or newer), `podman` (4.0 or newer), `containerd` (1.6 or newer), `auto` or
  # `none`. `auto` keeps the runtime that the node has used. At the first start, it tries Docker, then Podman, and uses
  # containerd if neither is installed. With `none`, the node runs no containers.
  # --runtime, FIZZ_RUNTIME_KIND
  kind: auto
  # The runtime's socket. Default: the runtime's standard path, /var/run/docker.sock or /run/podman/podman.sock.
  # --runtime-socket, FIZZ_RUNTIME_SOCKET
  #socket: /var/run/docker.sock
  # Credential helpers by registry, like `credHelpers` in Docker's config.json. For these registries the node runs
  # `docker-credential-NAME`, which must be in the daemon's $PATH and logged in. If the helper returns no credentials,
  # and for all other registries, the node uses the credentials of the user who ran `fizz up`. Default: none.
  #credential_helpers: {123456789012.dkr.ecr.eu-central-1.amazonaws.com: ecr-login}
  # Whether the node may make the request of a health check itself, if the check only runs `curl`, `wget` or `nc -z`
  # against localhost. That saves CPU time. The command still runs first, from time to time, and before any failure counts.
  direct_checks: true

# GPUs and other devices that services can reserve.
devices:
  # Comma-separated directories with Container Device Interface (CDI) specs. Later directories override earlier ones.
  cdi_dirs: /etc/cdi, /var/run/cdi
  # The directory where NVIDIA's driver lists its GPUs. Docker can use them without a CDI spec.
  nvidia_dir: /proc/driver/nvidia/gpus
  # How many resources of each kind services can reserve on this node with `generic_resources`. Default: none.
  #generic_resources: {gpu: 2, licence: 5}

# The HTTP API, which `fizz up` and all other commands use. As with Docker, access to its Unix socket is equivalent to
# root access.
api:
  # The API's Unix socket. --api-socket, FIZZ_API_SOCKET
  socket: /run/fizz/fizz.sock
  # The group whose members can use the socket. If the group does not exist, only root can.
  # --api-group, FIZZ_API_GROUP
  group: fizz
  # The socket's file mode, in octal. --api-mode, FIZZ_API_MODE
  mode: "0660"
  # The TCP address and port for remote clients, which use TLS and a token from `fizz access create`. Default: none.
  # --api-listen, FIZZ_API_LISTEN
  #listen: 0.0.0.0:7782
  # The TLS certificate for remote clients, in PEM format, followed by its intermediate certificates. It is reloaded
  # every hour. Default: a certificate from the cluster's own CA.
  # --api-certificate, FIZZ_API_CERTIFICATE
  #certificate: /etc/fizz/api.crt
  # The private key for that certificate, in PEM format. Default: none.
  # --api-key, FIZZ_API_KEY
  #key: /etc/fizz/api.key

# Images that the cluster stores itself (`fizz up --build`, `fizz image push`), and images from registries.
images:
  # How many nodes keep a copy of each deployed cluster image, in addition to the nodes that built or run it. Use the
  # same number on all nodes.
  copies: 2
  # How long an image that Fizz pulled from a registry can be unused before it is removed from the engine. Images in the
  # last ten versions of a deployment count as used. Default: none (images are never removed).
  #keep: 7d

# What the node records: events, the audit trail, resource usage, and the logs of removed containers.
history:
  # The maximum size of `history.db` in the data directory; at least 32MiB. When it is reached, logs are dropped first,
  # and audit entries last.
  max_size: 1GiB

# The HTTP proxy, which runs while a service has routes (`x-fizz.http`, or labels for Traefik, nginx-proxy or Caddy).
http:
  # Whether this node serves routes. Turn it off if your own proxy needs ports 80 and 443.
  # --http-enabled, FIZZ_HTTP_ENABLED
  enabled: true
  # The address and port for HTTP. `[::]` means all IPv4 and IPv6 addresses.
  # --http-listen, FIZZ_HTTP_LISTEN
  listen: "[::]:80"
  # The address and port for HTTPS. --http-listen-tls, FIZZ_HTTP_LISTEN_TLS
  listen_tls: "[::]:443"
  # The port on which clients reach `listen_tls`. Redirects from HTTP to HTTPS use it.
  # --http-redirect-port, FIZZ_HTTP_REDIRECT_PORT
  redirect_port: 443
  # Comma-separated addresses and ranges of load balancers in front of this node. Their `X-Forwarded-*` headers are
  # trusted; those from other clients are replaced. Default: none.
  # --http-trusted-proxies, FIZZ_HTTP_TRUSTED_PROXIES
  #trusted_proxies: 10.0.0.0/8, 192.0.2.7
  # Whether connections from the trusted proxies begin with a header of the PROXY protocol, version 1 or 2. Connections
  # from these addresses that have no such header are closed. --http-proxy-protocol, FIZZ_HTTP_PROXY_PROTOCOL
  proxy_protocol: false
  # The path at which the proxy answers a load balancer's health checks with status 200, for all hosts. Default: none.
  # --http-health-path, FIZZ_HTTP_HEALTH_PATH
  #health_path: /fizz-health

# Links to other clusters (`fizz federation`).
federation:
  # The TCP address and port on which the node accepts the clusters that this one has invited. It is open only while
  # there are such clusters and the node is a gateway. Use the same port on all nodes.
  # --federation-listen, FIZZ_FEDERATION_LISTEN
  listen: "[::]:7783"

# Prometheus metrics. They are also available through the API.
metrics:
  # The TCP address and port on which the node serves only its metrics, over plain HTTP. Anyone who can connect sees the
  # names and load of projects, services, containers and nodes, so use a private address or 127.0.0.1. Default: none.
  # --metrics-listen, FIZZ_METRICS_LISTEN
  #listen: 10.0.0.5:9464

# Cluster-wide upgrades (`fizz cluster upgrade`).
upgrades:
  # Minisign public keys, under names of your choice. If any are set, this node only runs binaries signed by one of
  # them, even if other nodes accept other binaries. Default: none (no signature is required).
  #trusted_keys: {releases: RWRQ2FjgmF7Mf4PXYeGpl1lL/H1vKzVCc2Rjbojkb1/v3kkDNN3LVZXJ}

# The directory for the node's keys, the cluster state and containers' config files. Only root can read it, and only one
# daemon can use it at a time. Back it up with `fizz cluster backup`.
# --data-dir, FIZZ_DATA_DIR
data_dir: /var/lib/fizz

# The directory for files that need not survive a reboot. Containers' secrets are kept here, in memory only.
# --run-dir, FIZZ_RUN_DIR
run_dir: /run/fizz

# Logs go to standard error.
logging:
  # The log level: `error`, `warn`, `info` (notable events), `debug` or `trace` (includes libraries). Secrets are never
  # logged.
  # --log-level, FIZZ_LOGGING_LEVEL
  level: info
  # `text` for human-readable lines, or `json` for one JSON object per line.
  # --log-format, FIZZ_LOGGING_FORMAT
  format: text
