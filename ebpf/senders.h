/* Connections that enter the cluster by another node: their replies return through that node. A client may reach one
 * replica through two nodes from the same source port, as for the client these are connections to two hosts. A load
 * balancer in front of the nodes does that. For the replica both would be the same connection, so the client's port of the
 * later one is translated here (SNAT). The two are distinguished by the node that sent them. */
#pragma once
#include "flows.h"

/* Stores that the replies to `client_port` are sent to the node whose gateway (its own address in the mesh)
 * is `sender`. If the client's port was translated, they are translated back. `state`: that of the connection before
 * the current packet. */
static inline void record_sender(struct scratch *scratch, __be32 sender, __u32 index, __be16 client_port, __u8 state)
{
	const struct flow_key *original = &scratch->packet.flow;
	struct flow *reply_flow = &scratch->reply_flow;

	reverse(original, &scratch->key);
	scratch->key.direction = REPLY;
	scratch->key.to_port = client_port;
	memset(reply_flow, 0, sizeof(*reply_flow));
	if (client_port != original->from_port) {
		reply_flow->from = original->to;
		reply_flow->from_port = original->to_port;
		reply_flow->to = original->from;
		reply_flow->to_port = original->from_port;
	}
	reply_flow->backend = index;
	reply_flow->next_hop = sender;
	reply_flow->state = state;
	reply_flow->last_seen_ns = bpf_ktime_get_ns();
	update_flow(reply_flow, &scratch->packet, reply_flow->last_seen_ns);
	bpf_map_update_elem(&flows, &scratch->key, reply_flow, BPF_ANY);
}

/* Builds the flow key of a connection whose client port is translated. The sender replaces the first word of the
 * destination address, which is the same for all replicas. */
static inline void build_snat_key(struct scratch *scratch, __be32 sender)
{
	scratch->key = scratch->packet.flow;
	scratch->key.to.words[0] = sender;
	scratch->key.direction = SNAT;
}

/* Gives a new connection a client port that no other connection of this client to the replica has. Its flow is then
 * `scratch->flow`. */
__noinline int allocate_client_port(__u32 sender, __u32 index)
{
	struct scratch *scratch = get_scratch();
	struct flow *snat_flow;

	if (!scratch)
		return 1;
	snat_flow = &scratch->flow;
	memset(snat_flow, 0, sizeof(*snat_flow));
	snat_flow->from = scratch->packet.flow.from;
	snat_flow->to = scratch->packet.flow.to;
	snat_flow->to_port = scratch->packet.flow.to_port;
	snat_flow->backend = index;
	snat_flow->state = OPEN;
	snat_flow->last_seen_ns = bpf_ktime_get_ns();
#pragma clang loop unroll(full)
	for (__u32 try = 0; try < PORT_TRIES_MAX; try++) {
		struct flow *existing;

		snat_flow->from_port = random_client_port();
		build_reply_key(scratch, snat_flow);
		existing = bpf_map_lookup_elem(&flows, &scratch->key);
		if (existing && occupies_ports(existing))
			continue;
		record_sender(scratch, sender, index, snat_flow->from_port, OPEN);
		build_snat_key(scratch, sender);
		bpf_map_update_elem(&flows, &scratch->key, snat_flow, BPF_ANY);
		return 0;
	}
	return 1;
}

/* Stores which node has sent the current packet, and translates the client's port if needed. */
__noinline int track_sender(struct __sk_buff *skb, __u32 sender, __u32 index)
{
	struct scratch *scratch = get_scratch();
	__u64 now = bpf_ktime_get_ns();
	struct flow *reply_flow, *snat_flow;
	struct packet *packet;
	int is_port_taken;

	if (!scratch)
		return 1;
	packet = &scratch->packet;
	reverse(&packet->flow, &scratch->key);
	scratch->key.direction = REPLY;
	reply_flow = bpf_map_lookup_elem(&flows, &scratch->key);
	/* A flow is one direction of a connection. A reply flow that translates addresses belongs to another connection, whose
	 * port was translated to this one. */
	if (reply_flow && reply_flow->next_hop == sender && !reply_flow->to_port) {
		if (reply_flow->state >= CLOSING && is_syn(packet))
			record_sender(scratch, sender, index, packet->flow.from_port, OPEN);
		else
			update_flow(reply_flow, packet, now);
		return 0;
	}
	/* For UDP the replies go to the latest sender: a client whose route has changed is more frequent than one that
	 * sends through two nodes. */
	is_port_taken = reply_flow && is_syn(packet) && occupies_ports(reply_flow);
	build_snat_key(scratch, sender);
	snat_flow = bpf_map_lookup_elem(&flows, &scratch->key);
	if (snat_flow && (snat_flow->state < CLOSING || !is_syn(packet))) {
		/* The reply flow may have been evicted from the map, or be that of an earlier connection. It must end with
		 * this one, or it would occupy its port for ever. */
		if (packet->flags & (TCP_SYN | TCP_FIN | TCP_RST) || now - snat_flow->last_seen_ns > SECOND_NS)
			record_sender(scratch, sender, index, snat_flow->from_port, snat_flow->state);
		update_flow(snat_flow, packet, now);
		return translate(skb, snat_flow);
	}
	if (is_port_taken)
		return allocate_client_port(sender, index) || translate(skb, &scratch->flow);
	record_sender(scratch, sender, index, packet->flow.from_port, OPEN);
	return 0;
}
