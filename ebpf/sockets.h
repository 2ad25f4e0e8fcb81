/* Load balancing at the sockets of the host's own processes: the destination is replaced when a socket connects or
 * sends, so the packets need no translation. Processes in containers are in other network namespaces, and their packets
 * arrive by the containers' veth pairs. A "call" is such a system call, a frontend is a published port, and a backend
 * is a port of a replica. */
#pragma once
#include "choose.h"

enum { DOCKER_DNS = 0x7f00000b /* 127.0.0.11 */ };

/* Whether a process in the host's network namespace makes the call. */
static inline int is_host_process(struct bpf_sock_addr *call)
{
	struct settings *settings = get_settings();

	return settings && settings->netns_cookie == bpf_get_netns_cookie(call);
}

static inline int is_loopback(const struct address *address)
{
	if (is_v4(address))
		return ntohl(address->words[3]) >> 24 == 127;
	return !address->words[0] && !address->words[1] && !address->words[2] && address->words[3] == htonl(1);
}

static inline int belongs_to_cluster(const struct address *address)
{
	struct settings *settings = get_settings();

	return settings && is_cluster_address(settings, address);
}

static inline int is_unspecified(const struct address *address)
{
	return !address->words[0] && !address->words[1] && !address->words[3] && (!address->words[2] || is_v4(address));
}

/* Reads the address of a call. */
static inline void get_call_address_v4(struct bpf_sock_addr *call, struct address *address)
{
	set_v4(address, call->user_ip4);
}

static inline void get_call_address_v6(struct bpf_sock_addr *call, struct address *address)
{
	address->words[0] = call->user_ip6[0];
	address->words[1] = call->user_ip6[1];
	address->words[2] = call->user_ip6[2];
	address->words[3] = call->user_ip6[3];
}

/* Replaces the address and the port of a call. */
static inline void set_call_address_v4(struct bpf_sock_addr *call, const struct address *address, __be16 port)
{
	call->user_ip4 = address->words[3];
	call->user_port = port;
}

static inline void set_call_address_v6(struct bpf_sock_addr *call, const struct address *address, __be16 port)
{
	call->user_ip6[0] = address->words[0];
	call->user_ip6[1] = address->words[1];
	call->user_ip6[2] = address->words[2];
	call->user_ip6[3] = address->words[3];
	call->user_port = port;
}

/* Whether a process of the host listens at the address, such as a resolver at 127.0.0.53 while port 53 is published. */
static inline int has_local_listener(struct bpf_sock_addr *call, const struct address *address, __be16 port)
{
	struct flow_key flow = { .from = *address, .to = *address, .to_port = port, .protocol = call->protocol };

	return has_socket(call, &flow, !is_v4(address));
}

/* Redirects a call to a published port: `address` and `port` are set to those of a replica. Returns zero if the call is not
 * redirected. An IPv6 socket reaches a replica that listens on IPv4 only by its mapped address (RFC 4291, 2.5.5.2). The
 * kernel accepts that for `connect` only, and not for a single datagram. */
static inline int redirect_call(struct bpf_sock_addr *call, struct address *address, __be16 *port, int is_connect)
{
	struct settings *settings = get_settings();
	struct frontend_key key = { .port = *port, .protocol = call->protocol, .v6 = !is_v4(address) };
	struct rev_nat_entry original = { .port = *port };
	struct rev_nat_key rev_nat_key = { .cookie = bpf_get_socket_cookie(call) };
	struct frontend *frontend;
	struct backend *backend;
	__u32 index = 0, hash;

	if (!settings || (call->protocol != IPPROTO_TCP && call->protocol != IPPROTO_UDP) || !is_published(call->protocol, *port) ||
	    !is_host_process(call))
		return 0;
	/* The unspecified address means this host, as for the kernel. */
	if (is_unspecified(address))
		address->words[3] = is_v4(address) ? htonl(127 << 24 | 1) : htonl(1);
	key.address = original.address = *address;
	frontend = bpf_map_lookup_elem(&frontends, &key);
	if (!frontend) {
		if ((!is_loopback(address) && !is_local(address)) || is_dns_query(settings, address, *port))
			return 0;
		memset(&key.address, 0, sizeof(key.address));
		frontend = bpf_map_lookup_elem(&frontends, &key);
		if (!frontend)
			return 0;
	}
	if (frontend->flags & HOST_OWNED || has_local_listener(call, address, *port))
		return 0;
	/* The datagrams of a socket always reach the same replica. For session affinity, this host counts as one
	 * client. */
	hash = call->protocol == IPPROTO_TCP ? bpf_get_prandom_u32()
					     : mix_hash((__u32)rev_nat_key.cookie, rev_nat_key.cookie >> 32);
	if (frontend->flags & AFFINITY)
		hash = mix_hash(0x46697a7a, settings->gateway);
	index = select_backend(frontend->pool, frontend->flags, hash);
	backend = bpf_map_lookup_elem(&backends, &index);
	if (!backend || !backend->address || (key.v6 && !(backend->flags & V6) && !is_connect))
		return 0;
	set_container_address(settings, address, backend->address, backend->flags & V6);
	*port = backend->port;
	rev_nat_key.address = *address;
	rev_nat_key.port = *port;
	bpf_map_update_elem(&sockets, &rev_nat_key, &original, BPF_ANY);
	if (call->protocol == IPPROTO_TCP)
		count_connection(index);
	return 1;
}

/* Redirects DNS queries to the node's DNS server if they are for the address of Docker's resolver. That address is the same
 * in all containers, and some configuration files contain it. */
static inline int redirect_dns(struct bpf_sock_addr *call, struct address *address, __be16 port)
{
	struct rev_nat_entry original = { .address = *address, .port = port };
	struct settings *settings = get_settings();
	struct rev_nat_key rev_nat_key = {};
	__u64 netns_cookie;

	if (!settings || port != htons(DNS_PORT) || address->words[3] != htonl(DOCKER_DNS) || !is_v4(address))
		return 0;
	netns_cookie = bpf_get_netns_cookie(call);
	if (!bpf_map_lookup_elem(&networks, &netns_cookie) || has_local_listener(call, address, port))
		return 0;
	set_v4(address, settings->dns_server);
	rev_nat_key.cookie = bpf_get_socket_cookie(call);
	rev_nat_key.address = *address;
	rev_nat_key.port = port;
	bpf_map_update_elem(&sockets, &rev_nat_key, &original, BPF_ANY);
	return 1;
}

/* The original destination of a redirected socket, which it must see as its peer. */
static inline struct rev_nat_entry *find_rev_nat(struct bpf_sock_addr *call, const struct address *address)
{
	struct rev_nat_key key = { .cookie = bpf_get_socket_cookie(call), .address = *address, .port = call->user_port };

	return bpf_map_lookup_elem(&sockets, &key);
}

static inline int call_v4(struct bpf_sock_addr *call, int is_connect)
{
	struct address address;
	__be16 port = call->user_port;

	get_call_address_v4(call, &address);
	if (redirect_dns(call, &address, port) || redirect_call(call, &address, &port, is_connect))
		set_call_address_v4(call, &address, port);
	return ALLOWED;
}

static inline int call_v6(struct bpf_sock_addr *call, int is_connect)
{
	struct address address;
	__be16 port = call->user_port;

	get_call_address_v6(call, &address);
	if (redirect_dns(call, &address, port) || redirect_call(call, &address, &port, is_connect))
		set_call_address_v6(call, &address, port);
	return ALLOWED;
}

static inline int restore_peer_v4(struct bpf_sock_addr *call)
{
	struct address address;
	struct rev_nat_entry *socket;

	get_call_address_v4(call, &address);
	socket = find_rev_nat(call, &address);
	if (socket)
		set_call_address_v4(call, &socket->address, socket->port);
	return ALLOWED;
}

static inline int restore_peer_v6(struct bpf_sock_addr *call)
{
	struct address address;
	struct rev_nat_entry *socket;

	get_call_address_v6(call, &address);
	socket = find_rev_nat(call, &address);
	if (socket)
		set_call_address_v6(call, &socket->address, socket->port);
	return ALLOWED;
}

/* Refuses to bind a socket of the host to a published port, as it would get no connections. There are three exceptions:
 * addresses of the cluster, where the node answers DNS queries even if port 53 is published; loopback addresses, such as
 * systemd-resolved's 127.0.0.53; and ports that a process of the host had before they were published, so that it can
 * restart. */
static inline int check_bind(struct bpf_sock_addr *call, struct address *address)
{
	struct frontend_key key = {
		.address = *address, .port = call->user_port, .protocol = call->protocol, .v6 = !is_v4(address)
	};
	struct frontend *frontend;

	if ((call->protocol != IPPROTO_TCP && call->protocol != IPPROTO_UDP) ||
	    !is_published(call->protocol, call->user_port) || !is_host_process(call) || belongs_to_cluster(address) ||
	    is_loopback(address))
		return ALLOWED;
	/* A port that is published at all addresses is taken at each of them. */
	frontend = is_unspecified(address) ? NULL : bpf_map_lookup_elem(&frontends, &key);
	if (!frontend) {
		memset(&key.address, 0, sizeof(key.address));
		frontend = bpf_map_lookup_elem(&frontends, &key);
	}
	/* Binding the unspecified IPv6 address includes IPv4, unless the socket is IPv6-only, which is not visible
	 * here. */
	if (!frontend && key.v6 && is_unspecified(address)) {
		key.v6 = 0;
		frontend = bpf_map_lookup_elem(&frontends, &key);
	}
	if (!frontend || frontend->flags & HOST_OWNED)
		return ALLOWED;
	bpf_set_retval(-EADDRINUSE);
	return DENIED;
}

SECTION("cgroup/connect4")
int connect_v4(struct bpf_sock_addr *call)
{
	return call_v4(call, 1);
}

SECTION("cgroup/connect6")
int connect_v6(struct bpf_sock_addr *call)
{
	return call_v6(call, 1);
}

SECTION("cgroup/sendmsg4")
int sendmsg_v4(struct bpf_sock_addr *call)
{
	return call_v4(call, 0);
}

SECTION("cgroup/sendmsg6")
int sendmsg_v6(struct bpf_sock_addr *call)
{
	return call_v6(call, 0);
}

SECTION("cgroup/recvmsg4")
int recvmsg_v4(struct bpf_sock_addr *call)
{
	return restore_peer_v4(call);
}

SECTION("cgroup/recvmsg6")
int recvmsg_v6(struct bpf_sock_addr *call)
{
	return restore_peer_v6(call);
}

SECTION("cgroup/getpeername4")
int getpeername_v4(struct bpf_sock_addr *call)
{
	return restore_peer_v4(call);
}

SECTION("cgroup/getpeername6")
int getpeername_v6(struct bpf_sock_addr *call)
{
	return restore_peer_v6(call);
}

SECTION("cgroup/bind4")
int bind_v4(struct bpf_sock_addr *call)
{
	struct address address;

	get_call_address_v4(call, &address);
	return check_bind(call, &address);
}

SECTION("cgroup/bind6")
int bind_v6(struct bpf_sock_addr *call)
{
	struct address address;

	get_call_address_v6(call, &address);
	return check_bind(call, &address);
}
