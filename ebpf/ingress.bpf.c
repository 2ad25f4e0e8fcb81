/* SPDX-License-Identifier: Apache-2.0 OR GPL-2.0-only
 *
 * The load balancer of published ports. A connection to a published port of any node is sent to a healthy replica on
 * any node. The replica sees the client's address (`prepare_flow` in flows.h has the exceptions), and its replies return
 * by the node at which the connection entered.
 *
 *   client -> outside -> [from_outside] ------------------------> container        the replica is on this node
 *   client -> outside -> [from_outside] -> mesh -> [from_mesh] -> container        it is on another node
 *   client <- outside <- [from_mesh] <- mesh <- [from_container] <- container
 *
 * The mesh is the WireGuard network between all nodes. In it packets are encapsulated (`send_through_mesh`), so the
 * client's address need not belong to the mesh. Connections of the host itself are redirected at their sockets
 * (sockets.h). Names in brackets are the programs. A node's gateway is its own address in the mesh. */
#include "senders.h"

char LICENSE[] SECTION("license") = "GPL";

/* Attached to each network interface to the outside of the cluster. */
SECTION("classifier")
int from_outside(struct __sk_buff *skb)
{
	/* A packet of a VLAN arrives once more, at the interface of that VLAN. A tag with VLAN ID 0 has only a priority
	 * (IEEE 802.1Q, 6.9) and no interface, so it is removed here. */
	if (skb->pkt_type != PACKET_HOST || (skb->vlan_present && skb->vlan_tci & VLAN_ID))
		return TC_ACT_UNSPEC;
	if (skb->vlan_present && bpf_skb_vlan_pop(skb))
		return TC_ACT_UNSPEC;
	return handle_inbound(skb, ETH_BYTES, 0, 0);
}

/* Attached to each interface to the outside that has no hardware addresses, such as a tunnel. */
SECTION("classifier")
int from_outside_flat(struct __sk_buff *skb)
{
	return handle_inbound(skb, 0, L3_DEVICE, 0);
}

/* Whether an address is that of the container at the other end of the veth pair. The map `ends` has that address for
 * each ifindex. */
static inline int is_container_address(struct __sk_buff *skb, const struct settings *settings, const struct address *address)
{
	__u32 ifindex = skb->ifindex;
	__be32 *container = bpf_map_lookup_elem(&ends, &ifindex);

	return container && address->words[3] == *container && (is_v4(address) || is_container_ipv6(settings, address));
}

/* Attached to the node's end of each container's veth pair. */
SECTION("classifier")
int from_container(struct __sk_buff *skb)
{
	struct settings *settings = get_settings();
	struct scratch *scratch = get_scratch();
	struct packet *packet;
	struct flow *reply_flow;
	int parsed;

	if (!settings || !scratch)
		return TC_ACT_UNSPEC;
	scratch->ingress_if = (struct ingress_if){ .ifindex = skb->ifindex, .flags = VETH_PEER, .is_internal = 1 };
	packet = &scratch->packet;
	parsed = parse(skb, ETH_BYTES);
	/* A packet with a forged source address is left to the firewall, which drops it. */
	if (parsed == INVALID || !is_container_address(skb, settings, &packet->flow.from))
		return TC_ACT_UNSPEC;
	if (parsed == OTHER_PROTOCOL)
		return parse_icmp_error(skb) ? forward_icmp_error_to_client(skb) : TC_ACT_UNSPEC;
	if (packet->fragment != UNFRAGMENTED && !resolve_fragment_ports())
		return TC_ACT_UNSPEC;
	if (!find_backend_index(settings, &packet->flow.from, packet->flow.from_port, packet->flow.protocol))
		return load_balance(skb);
	packet->flow.direction = REPLY;
	reply_flow = bpf_map_lookup_elem(&flows, &packet->flow);
	if (reply_flow)
		return send_reply(skb, reply_flow);
	if (packet->flow.protocol != IPPROTO_TCP || is_cluster_address(settings, &packet->flow.to) || is_local(&packet->flow.to))
		return load_balance(skb);
	/* An outgoing connection whose source port is the one that the replica listens on. This is rare. The connection
	 * is left to the kernel. */
	if (is_syn(packet))
		return bypass_connection();
	/* The flow of this reply was evicted from the map. The client's host would answer an untranslated reply with a
	 * reset, which would end the connection. The client's next packet restores the flow, as it selects the same
	 * replica again. */
	return drop(STRAY);
}

/* Finds the replica on this node that has an address and port. Returns the node's end of its veth pair, or zero if there is
 * none. */
static inline __u32 find_local_veth(const struct settings *settings, const struct address *address, __be16 port, __u8 protocol,
				    __u32 *index)
{
	__u32 *backend_index = find_backend_index(settings, address, port, protocol);
	struct backend *backend;

	if (!backend_index)
		return 0;
	*index = *backend_index;
	backend = bpf_map_lookup_elem(&backends, index);
	return backend && !backend->next_hop ? backend->ifindex : 0;
}

/* Handles an ICMP error from another node. It is either for a replica on this node, about one of its replies, or from a
 * replica on the other node, for a client whose connection entered by this node. */
__noinline int handle_icmp_error_from_mesh(struct __sk_buff *skb)
{
	struct settings *settings = get_settings();
	struct scratch *scratch = get_scratch();
	struct flow_key *quoted;
	__u32 index, ifindex;
	int verdict;

	if (!settings || !scratch || !parse_icmp_error(skb))
		return drop(STRANGER);
	quoted = &scratch->quoted.flow;
	ifindex = find_local_veth(settings, &quoted->from, quoted->from_port, quoted->protocol, &index);
	if (ifindex && same_address(&quoted->from, &scratch->packet.flow.to))
		return bpf_redirect_peer(ifindex, 0);
	verdict = forward_icmp_error_to_client(skb);
	return verdict == TC_ACT_UNSPEC ? drop(STRANGER) : verdict;
}

/* Handles a decapsulated packet from the node with the gateway `sender`. An Ethernet header was added to it, which the links
 * of containers need. */
__noinline int handle_decapsulated_packet(struct __sk_buff *skb, __u32 sender)
{
	struct settings *settings = get_settings();
	struct scratch *scratch = get_scratch();
	struct packet *packet;
	struct flow *reply_flow;
	__u32 index, ifindex;
	int parsed;

	if (!settings || !scratch)
		return TC_ACT_UNSPEC;
	parsed = parse(skb, ETH_BYTES);
	if (parsed == OTHER_PROTOCOL)
		return handle_icmp_error_from_mesh(skb);
	if (parsed != TCP_OR_UDP)
		return drop(MALFORMED);
	packet = &scratch->packet;
	if (packet->fragment != UNFRAGMENTED && !resolve_fragment_ports())
		return drop(FRAGMENTED);
	packet->flow.direction = REPLY;
	reply_flow = bpf_map_lookup_elem(&flows, &packet->flow);
	if (reply_flow && !reply_flow->next_hop)
		return send_reply(skb, reply_flow);
	/* A client's packet for a replica on this node. */
	if (is_martian(&packet->flow.from))
		return drop(FORGED);
	ifindex = find_local_veth(settings, &packet->flow.to, packet->flow.to_port, packet->flow.protocol, &index);
	if (!ifindex)
		return drop(STRANGER);
	if (track_sender(skb, sender, index))
		return drop(FAILED);
	return bpf_redirect_peer(ifindex, 0);
}

/* The source address of an encapsulated packet for this node, which is the gateway of the node that sent it; zero for
 * other packets. WireGuard has checked that the address belongs to the sender. */
static inline __be32 get_tunnel_source(struct __sk_buff *skb, const struct settings *settings)
{
	struct address to, from;

	if (skb->protocol == htons(ETH_P_IP)) {
		struct ipv4_header ip;

		if (bpf_skb_load_bytes(skb, 0, &ip, sizeof(ip)) || ip.version_ihl != 0x45 || ip.protocol != IPPROTO_IPIP)
			return 0;
		set_v4(&from, ip.from);
		set_v4(&to, ip.to);
	} else if (skb->protocol == htons(ETH_P_IPV6)) {
		struct ipv6_header ip;

		if (bpf_skb_load_bytes(skb, 0, &ip, sizeof(ip)) || ip.next_header != IPPROTO_IPV6)
			return 0;
		memcpy(&from, ip.from, sizeof(ip.from));
		memcpy(&to, ip.to, sizeof(ip.to));
		if (!is_container_ipv6(settings, &from))
			return 0;
	} else {
		return 0;
	}
	/* A packet that this node relays to another stays encapsulated. */
	return is_local(&to) ? from.words[3] : 0;
}

/* Attached to the mesh's interface: decapsulates packets of other nodes, and handles those that their containers send to
 * this node. */
SECTION("classifier")
int from_mesh(struct __sk_buff *skb)
{
	struct ethernet_header frame = { .to = { 2 }, .from = { 2 }, .protocol = skb->protocol };
	struct settings *settings = get_settings();
	__be32 sender = settings ? get_tunnel_source(skb, settings) : 0;

	if (!sender)
		return handle_inbound(skb, 0, L3_DEVICE, 1);
	/* Only nodes may encapsulate packets, not their containers. `peers` has the nodes' gateways. STRANGER counts packets
	 * from the mesh with an unknown sender or destination. */
	if (!bpf_map_lookup_elem(&peers, &sender))
		return drop(STRANGER);
	if (bpf_skb_adjust_room(skb, -(int)ip_header_bytes(skb->protocol == htons(ETH_P_IPV6)), BPF_ADJ_ROOM_MAC,
				BPF_F_ADJ_ROOM_FIXED_GSO) ||
	    bpf_skb_change_head(skb, ETH_BYTES, 0) || bpf_skb_store_bytes(skb, 0, &frame, sizeof(frame), 0))
		return drop(FAILED);
	return handle_decapsulated_packet(skb, sender);
}

#include "listeners.h"
#include "sockets.h"
