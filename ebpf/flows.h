/* Connection tracking: the packets of a connection stay with the backend (a replica's port) that was selected for the
 * first one. A flow is one direction of a connection, and a frontend is a published port. `scratch` is the per-CPU
 * working memory, which has the parsed current packet. */
#pragma once
#include "choose.h"
#include "icmp.h"
#include "translate.h"

enum {
	/* How many backends are tried if a reply flow conflicts with that of another connection. With session affinity, only
	 * one is. */
	BACKEND_TRIES_MAX = 3,
	PORT_TRIES_MAX = 8, /* how many client ports are tried after that */
};

static const __u64 SECOND_NS = 1000000000ULL;

/* How long a replica's kernel keeps the addresses and ports of a closed connection (TIME-WAIT: RFC 9293, 3.3.2), and its
 * last packets may still arrive. */
static const __u64 TIME_WAIT_NS = 60 * SECOND_NS;

static inline void reverse(const struct flow_key *key, struct flow_key *reversed)
{
	reversed->from = key->to;
	reversed->to = key->from;
	reversed->from_port = key->to_port;
	reversed->to_port = key->from_port;
	reversed->protocol = key->protocol;
	reversed->padding = 0;
}

/* Whether a packet is the first one of a TCP connection (SYN without ACK). */
static inline int is_syn(const struct packet *packet)
{
	return packet->flow.protocol == IPPROTO_TCP && (packet->flags & (TCP_SYN | TCP_ACK)) == TCP_SYN;
}

/* Updates the state and the time of a flow after a packet. The time is written at most once a second, as each write moves
 * the entry between the caches of the processors. */
static inline void update_flow(struct flow *flow, const struct packet *packet, __u64 now)
{
	if (now - flow->last_seen_ns > SECOND_NS)
		flow->last_seen_ns = now;
	if (packet->flags & TCP_RST)
		flow->state = ENDED;
	else if (packet->flags & TCP_FIN && flow->state < CLOSING)
		flow->state = CLOSING;
}

/* Whether a socket of the host receives the current packet: one that had the port before it was published, or an outgoing
 * connection for which the kernel chose this source port. */
__noinline int has_host_socket(struct __sk_buff *skb)
{
	struct scratch *scratch = get_scratch();

	return scratch && has_socket(skb, &scratch->packet.flow, scratch->packet.v6);
}

/* Builds the key of the opposite direction of a flow, marked as REPLY. */
static inline void build_reply_key(struct scratch *scratch, const struct flow *original_flow)
{
	struct flow_key *key = &scratch->key;

	key->from = original_flow->to;
	key->from_port = original_flow->to_port;
	key->to = original_flow->from;
	key->to_port = original_flow->from_port;
	key->protocol = scratch->packet.flow.protocol;
	key->direction = REPLY;
	key->padding = 0;
}

/* Whether a flow is the reply direction of the connection that a packet belongs to. */
static inline int is_reply_flow_of(const struct flow *reply_flow, const struct packet *packet)
{
	return same_address(&reply_flow->from, &packet->flow.to) && reply_flow->from_port == packet->flow.to_port &&
	       same_address(&reply_flow->to, &packet->flow.from) && reply_flow->to_port == packet->flow.from_port;
}

/* Whether a packet continues a connection that entered the cluster by another node before: the client's route has changed,
 * or the address to which it connects has moved to this node. */
static inline int has_changed_entry_node(const struct flow *reply_flow, const struct packet *packet)
{
	return reply_flow->next_hop && packet->flow.protocol == IPPROTO_TCP && !is_syn(packet);
}

/* Whether a new connection can't have the same addresses and ports at the replica as the connection of this reply flow: that
 * one is open, or has ended just now. Otherwise its last packets would take over the replies of the new one. */
static inline int occupies_ports(const struct flow *reply_flow)
{
	return reply_flow->state < CLOSING || bpf_ktime_get_ns() - reply_flow->last_seen_ns < TIME_WAIT_NS;
}

/* Whether the replies of the new flow (`scratch->flow`) would have the same addresses and ports as those of an existing
 * connection. That is so if a client reaches one backend by two addresses or ports, from the same source port. */
__noinline int has_reply_conflict(void)
{
	struct scratch *scratch = get_scratch();
	struct flow *existing;

	if (!scratch)
		return 1;
	build_reply_key(scratch, &scratch->flow);
	existing = bpf_map_lookup_elem(&flows, &scratch->key);
	return existing && occupies_ports(existing) && !is_reply_flow_of(existing, &scratch->packet) &&
	       !has_changed_entry_node(existing, &scratch->packet);
}

/* Stores the reply direction of a flow. */
static inline void store_reply_flow(struct scratch *scratch, const struct flow *original_flow)
{
	struct flow *reply_flow = &scratch->reply_flow;

	build_reply_key(scratch, original_flow);
	*reply_flow = *original_flow;
	if (reply_flow->state == OPENING && !is_syn(&scratch->packet))
		reply_flow->state = OPEN;
	reply_flow->from = scratch->packet.flow.to;
	reply_flow->from_port = scratch->packet.flow.to_port;
	reply_flow->to = scratch->packet.flow.from;
	reply_flow->to_port = scratch->packet.flow.from_port;
	reply_flow->next_hop = 0;
	reply_flow->ifindex = scratch->ingress_if.ifindex;
	reply_flow->flags = scratch->ingress_if.flags;
	bpf_map_update_elem(&flows, &scratch->key, reply_flow, BPF_ANY);
}

/* Restores the reply direction of a flow if it was evicted from the map, or if it is outdated: the client's route has
 * changed, or another node had the address for a while. */
static inline void restore_reply_flow(struct scratch *scratch, const struct flow *original_flow)
{
	struct flow *reply_flow;

	build_reply_key(scratch, original_flow);
	reply_flow = bpf_map_lookup_elem(&flows, &scratch->key);
	if (!reply_flow || reply_flow->next_hop || reply_flow->ifindex != scratch->ingress_if.ifindex)
		store_reply_flow(scratch, original_flow);
}

/* A random port from the ephemeral range. */
static inline __be16 random_client_port(void)
{
	return htons(32768 + (bpf_get_prandom_u32() & 0x7fff));
}

/* Sets `scratch->flow` to the flow from the current packet's client to a backend, without storing it in the map. */
static inline void prepare_flow(const struct settings *settings, struct scratch *scratch, const struct backend *backend,
				__u32 backend_index, __u64 now)
{
	const struct packet *packet = &scratch->packet;
	struct flow *original_flow = &scratch->flow;
	int v6 = !!(backend->flags & V6);

	memset(original_flow, 0, sizeof(*original_flow));
	original_flow->from = packet->flow.from;
	original_flow->from_port = packet->flow.from_port;
	set_container_address(settings, &original_flow->to, backend->address, v6);
	original_flow->to_port = backend->port;
	original_flow->backend = backend_index;
	original_flow->next_hop = backend->next_hop;
	original_flow->ifindex = backend->ifindex;
	original_flow->flags = VETH_PEER;
	original_flow->state = packet->flow.protocol == IPPROTO_TCP && packet->flags & TCP_SYN ? OPENING : OPEN;
	original_flow->last_seen_ns = original_flow->created_ns = now;
	/* The source becomes this node's gateway (its own address in the mesh) if the replica could not answer the
	 * client's address. That is so if the replica connects to itself by a published port, if the address is link-local,
	 * and if it is an IPv6 address but the replica listens on IPv4 only. */
	if (v6 != packet->v6 || same_address(&original_flow->from, &original_flow->to) || is_link_local(&original_flow->from))
		set_container_address(settings, &original_flow->from, settings->gateway, v6);
}

/* Selects a backend of a pool for the current packet, and stores the flow for the packets that follow. If the reply flow
 * conflicts with that of another connection, other backends are tried, and then the client's port is translated, too. */
__noinline int create_flow(__u32 pool, __u32 flags)
{
	struct settings *settings = get_settings();
	struct scratch *scratch = get_scratch();
	__u64 now = bpf_ktime_get_ns();
	__u32 backend_tries = flags & AFFINITY ? 1 : BACKEND_TRIES_MAX;
	__u32 hash, index = 0;
	struct packet *packet;

	if (!settings || !scratch)
		return 0;
	packet = &scratch->packet;
	hash = hash_flow(&packet->flow, flags);

	/* The loop is unrolled because the verifiers before Linux 6.2 may mistake a function call in a loop for an endless
	 * loop. */
#pragma clang loop unroll(full)
	for (__u32 try = 0; try < BACKEND_TRIES_MAX + PORT_TRIES_MAX; try++) {
		struct backend *backend;

		index = select_backend(pool, flags, rehash(hash, try < backend_tries ? try * SLOT_TRIES_MAX : 0));
		backend = bpf_map_lookup_elem(&backends, &index);
		if (!backend || !backend->address)
			return 0;
		prepare_flow(settings, scratch, backend, index, now);
		if (try >= backend_tries)
			scratch->flow.from_port = random_client_port();
		if (has_reply_conflict())
			continue;
		store_reply_flow(scratch, &scratch->flow);
		bpf_map_update_elem(&flows, &packet->flow, &scratch->flow, BPF_ANY);
		if (packet->flow.protocol == IPPROTO_UDP || is_syn(packet))
			count_connection(index);
		if (is_syn(packet))
			on_syn_sent(index);
		return 1;
	}
	return 0;
}

/* Whether a replica has answered the connection of a flow in the last seconds. */
static inline int is_answered(struct scratch *scratch, const struct flow *flow, __u64 now)
{
	struct flow *reply_flow;

	build_reply_key(scratch, flow);
	reply_flow = bpf_map_lookup_elem(&flows, &scratch->key);
	return reply_flow && reply_flow->state == OPEN && now - reply_flow->last_seen_ns < 5 * SECOND_NS;
}

/* Whether a packet needs a new backend although it belongs to a stored flow: the flow has ended, or its backend is
 * draining, ejected (it failed the passive health check) or removed. For TCP, only a SYN can get a new backend: it
 * repeats one that had no answer, or starts a new connection from the same port. If the answer is on its way to the
 * client, the client will use that connection. */
static inline int needs_new_backend(struct scratch *scratch, const struct flow *flow, __u64 now)
{
	const struct packet *packet = &scratch->packet;
	__u32 index = flow->backend;
	struct backend *backend = bpf_map_lookup_elem(&backends, &index);

	if (packet->flow.protocol == IPPROTO_TCP && !is_syn(packet))
		return 0;
	if (flow->state >= CLOSING)
		return 1;
	if (backend && !(backend->flags & DRAINING) && !is_ejected(index))
		return 0;
	return packet->flow.protocol != IPPROTO_TCP || !is_answered(scratch, flow, now);
}

/* Forgets the replica that has not answered a connection yet, before another one gets the connection. If the client received
 * the answers of both, it would continue with the wrong one. */
static inline void remove_unanswered_flow(struct scratch *scratch, const struct flow *flow)
{
	if (scratch->packet.flow.protocol != IPPROTO_TCP || flow->state >= CLOSING)
		return;
	build_reply_key(scratch, flow);
	bpf_map_delete_elem(&flows, &scratch->key);
}

/* Whether the current packet is an ICMP error that quotes a TCP or UDP packet. If so, `scratch->key` is set to the flow key
 * of the opposite direction of the quoted packet. */
__noinline int parse_icmp_error(struct __sk_buff *skb)
{
	struct scratch *scratch = get_scratch();
	struct icmp_header icmp;
	struct packet *packet;

	if (!scratch)
		return 0;
	packet = &scratch->packet;
	if (packet->flow.protocol != (packet->v6 ? IPPROTO_ICMPV6 : IPPROTO_ICMP) || packet->fragment != UNFRAGMENTED ||
	    bpf_skb_load_bytes(skb, packet->l4, &icmp, sizeof(icmp)) || !is_icmp_error(packet, icmp.type) ||
	    !parse_quoted_packet(skb, packet, &scratch->quoted))
		return 0;
	reverse(&scratch->quoted.flow, &scratch->key);
	return 1;
}

/* Handles an ICMP error about a packet that a replica sent to a client: translates the quoted packet back, so that the
 * replica recognises it, and sends the error to the replica. */
__noinline int forward_icmp_error_to_backend(struct __sk_buff *skb)
{
	struct settings *settings = get_settings();
	struct scratch *scratch = get_scratch();
	struct packet *packet, *quoted;
	struct flow *original_flow;

	if (!settings || !scratch)
		return TC_ACT_UNSPEC;
	packet = &scratch->packet;
	quoted = &scratch->quoted;
	scratch->key.direction = ORIGINAL;
	original_flow = bpf_map_lookup_elem(&flows, &scratch->key);
	if (!original_flow || original_flow->state == BYPASSED || has_other_family(original_flow, packet))
		return TC_ACT_UNSPEC;
	if (write_icmp_addresses(skb, packet, quoted, &packet->flow.to, &original_flow->to, 1, &quoted->flow.from,
				 &original_flow->to, 0) ||
	    write_quoted_port(skb, packet, quoted, quoted->flow.from_port, original_flow->to_port, 0) ||
	    write_quoted_port(skb, packet, quoted, quoted->flow.to_port, original_flow->from_port, 1))
		return drop(FAILED);
	return send(skb, settings, packet, original_flow);
}

/* Translates an ICMP error of a replica, or of its node, about a packet of a client, and sends it to the client. */
__noinline int forward_icmp_error_to_client(struct __sk_buff *skb)
{
	struct settings *settings = get_settings();
	struct scratch *scratch = get_scratch();
	struct packet *packet, *quoted;
	struct flow *reply_flow;

	if (!settings || !scratch)
		return TC_ACT_UNSPEC;
	packet = &scratch->packet;
	quoted = &scratch->quoted;
	scratch->key.direction = REPLY;
	reply_flow = bpf_map_lookup_elem(&flows, &scratch->key);
	if (!reply_flow || reply_flow->state == BYPASSED)
		return TC_ACT_UNSPEC;
	if (reply_flow->next_hop && !reply_flow->to_port)
		return send(skb, settings, packet, reply_flow);
	if (has_other_family(reply_flow, packet))
		return TC_ACT_UNSPEC;
	if (write_icmp_addresses(skb, packet, quoted, &packet->flow.from, &reply_flow->from, 0, &quoted->flow.to,
				 &reply_flow->from, 1) ||
	    write_quoted_port(skb, packet, quoted, quoted->flow.to_port, reply_flow->from_port, 1) ||
	    write_quoted_port(skb, packet, quoted, quoted->flow.from_port, reply_flow->to_port, 0))
		return drop(FAILED);
	return send(skb, settings, packet, reply_flow);
}

/* Translates a packet of a client and sends it to the flow's backend. */
__noinline int send_to_backend(struct __sk_buff *skb, struct flow *flow)
{
	struct settings *settings = get_settings();
	struct scratch *scratch = get_scratch();
	__u32 mtu;

	if (!settings || !scratch || !flow)
		return drop(FAILED);
	mtu = inner_mtu(settings, scratch->packet.v6);
	/* The packet becomes an IPv4 packet in an IPv4 packet. Both headers are shorter than those of IPv6. */
	if (has_other_family(flow, &scratch->packet))
		mtu += 2 * V6_HEADER_EXTRA_BYTES;
	if (flow->next_hop && is_too_big(skb, &scratch->packet, mtu))
		return send_packet_too_big(skb);
	if (translate(skb, flow))
		return drop(FAILED);
	return send(skb, settings, &scratch->packet, flow);
}

/* Leaves a connection to the kernel, and stores a flow so that its later packets are left to the kernel, too. */
__noinline int bypass_connection(void)
{
	struct scratch *scratch = get_scratch();

	if (!scratch)
		return TC_ACT_UNSPEC;
	memset(&scratch->flow, 0, sizeof(scratch->flow));
	scratch->flow.state = BYPASSED;
	scratch->flow.backend = BACKENDS_MAX;
	scratch->flow.last_seen_ns = bpf_ktime_get_ns();
	bpf_map_update_elem(&flows, &scratch->packet.flow, &scratch->flow, BPF_ANY);
	return TC_ACT_UNSPEC;
}

/* Starts a flow for a packet that belongs to none, if it is for a frontend and its source is allowed. */
__noinline int open_connection(struct __sk_buff *skb)
{
	struct settings *settings = get_settings();
	struct scratch *scratch = get_scratch();
	struct frontend *frontend;
	struct flow_key *flow;

	if (!settings || !scratch)
		return TC_ACT_UNSPEC;
	flow = &scratch->packet.flow;
	frontend = find_frontend(settings, flow);
	if (!frontend || frontend->flags & HOST_OWNED || has_host_socket(skb))
		return TC_ACT_UNSPEC;
	/* A SYN-ACK answers an outgoing connection whose source port is also a published port. */
	if (scratch->packet.flow.protocol == IPPROTO_TCP && (scratch->packet.flags & (TCP_SYN | TCP_ACK)) == (TCP_SYN | TCP_ACK))
		return bypass_connection();
	if (is_martian(&flow->from) || (!scratch->ingress_if.is_internal && is_cluster_address(settings, &flow->from)))
		return drop(FORGED);
	if (!is_source_allowed(frontend, &flow->from))
		return drop(NOT_ALLOWED);
	/* Without backends, the kernel rejects the connection. */
	if (!has_backends(frontend))
		return TC_ACT_UNSPEC;
	if (!create_flow(frontend->pool, frontend->flags))
		return drop(NO_BACKEND);
	return send_to_backend(skb, &scratch->flow);
}

/* Routes the current packet of a client, if its port is published. */
__noinline int load_balance(struct __sk_buff *skb)
{
	struct scratch *scratch = get_scratch();
	__u64 now = bpf_ktime_get_ns();
	struct packet *packet;
	struct flow *flow;

	if (!scratch || !is_published(scratch->packet.flow.protocol, scratch->packet.flow.to_port))
		return TC_ACT_UNSPEC;
	packet = &scratch->packet;
	packet->flow.direction = ORIGINAL;
	flow = bpf_map_lookup_elem(&flows, &packet->flow);
	if (!flow)
		return open_connection(skb);
	if (needs_new_backend(scratch, flow, now)) {
		remove_unanswered_flow(scratch, flow);
		return open_connection(skb);
	}
	if (flow->state == BYPASSED)
		return TC_ACT_UNSPEC;
	if (is_syn(packet))
		on_syn_sent(flow->backend);
	if (now - flow->last_seen_ns > SECOND_NS)
		restore_reply_flow(scratch, flow);
	update_flow(flow, packet, now);
	return send_to_backend(skb, flow);
}

/* Handles a packet from outside the cluster, or one from the WireGuard mesh between the nodes to an address of this
 * node. */
static inline int handle_inbound(struct __sk_buff *skb, __u32 l3, __u8 flags, __u8 is_internal)
{
	struct scratch *scratch = get_scratch();
	int parsed;

	if (!scratch)
		return TC_ACT_UNSPEC;
	scratch->ingress_if = (struct ingress_if){ .ifindex = skb->ifindex, .flags = flags, .is_internal = is_internal };
	parsed = parse(skb, l3);
	if (parsed == OTHER_PROTOCOL)
		return parse_icmp_error(skb) ? forward_icmp_error_to_backend(skb) : TC_ACT_UNSPEC;
	/* Malformed packets are left to the kernel, which drops them. */
	if (parsed != TCP_OR_UDP || (scratch->packet.fragment != UNFRAGMENTED && !resolve_fragment_ports()))
		return TC_ACT_UNSPEC;
	return load_balance(skb);
}

/* Updates the health of a backend after a packet from it. Only the first answer to a connection counts for the response
 * time, as later ones answer retransmissions. */
static inline void update_backend_health(struct flow *reply_flow, const struct packet *packet, __u64 now)
{
	int is_first_answer = reply_flow->state == OPENING;

	if (packet->flow.protocol != IPPROTO_TCP)
		return;
	if (is_first_answer && packet->flags & TCP_RST) {
		on_refused(reply_flow->backend);
	} else if ((packet->flags & (TCP_SYN | TCP_ACK)) == (TCP_SYN | TCP_ACK)) {
		on_syn_ack(reply_flow->backend, is_first_answer ? now - reply_flow->created_ns : 0);
		if (is_first_answer)
			reply_flow->state = OPEN;
	} else if (packet->flags & TCP_RST && reply_flow->state < ENDED) {
		on_reset(reply_flow->backend);
	}
}

/* Marks the original direction of a connection as ended, after a reset by the replica. */
static inline void end_original_flow(struct scratch *scratch, const struct flow *reply_flow)
{
	struct flow *original_flow;

	build_reply_key(scratch, reply_flow);
	scratch->key.direction = ORIGINAL;
	original_flow = bpf_map_lookup_elem(&flows, &scratch->key);
	if (original_flow)
		original_flow->state = ENDED;
}

/* Sends a reply to the client, or, if the connection entered by another node, to that node. */
__noinline int send_reply(struct __sk_buff *skb, struct flow *reply_flow)
{
	struct settings *settings = get_settings();
	struct scratch *scratch = get_scratch();
	__u64 now = bpf_ktime_get_ns();
	struct packet *packet;

	if (!settings || !scratch || !reply_flow || reply_flow->state == BYPASSED)
		return TC_ACT_UNSPEC;
	packet = &scratch->packet;
	if (reply_flow->next_hop) {
		update_flow(reply_flow, packet, now);
		if (is_too_big(skb, packet, inner_mtu(settings, packet->v6)))
			return send_packet_too_big(skb);
		if (reply_flow->to_port && translate(skb, reply_flow))
			return drop(FAILED);
		return send(skb, settings, packet, reply_flow);
	}
	update_backend_health(reply_flow, packet, now);
	update_flow(reply_flow, packet, now);
	if (packet->flags & TCP_RST)
		end_original_flow(scratch, reply_flow);
	if (translate(skb, reply_flow))
		return drop(FAILED);
	return send(skb, settings, packet, reply_flow);
}
