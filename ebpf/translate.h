/* Translates the addresses and ports of packets. If a client connects by IPv6 and the replica listens on IPv4 only, its
 * packets are translated to IPv4, and the replies to IPv6 (RFC 7915). */
#pragma once
#include "send.h"

/* The maximum segment size (MSS) of TCP connections that are translated to the other address family. Their IPv6 packets
 * fit through any link (RFC 8200, 5), so no Packet Too Big message needs to be translated. */
enum { TRANSLATED_MSS_MAX = 1280 - 60 };

/* How much longer the header of IPv6 is than that of IPv4. */
enum { V6_HEADER_EXTRA_BYTES = sizeof(struct ipv6_header) - sizeof(struct ipv4_header) };

static inline int has_other_family(const struct flow *flow, const struct packet *packet)
{
	return is_v4(&flow->to) == packet->v6;
}

/* Updates the checksum of TCP or UDP for the other address family. In the pseudo-header that it covers, only the
 * addresses differ (RFC 8200, 8.1). */
static inline int update_l4_checksum(struct __sk_buff *skb, struct packet *packet, struct flow *flow)
{
	__u32 checksum_offset = packet->l4 + (packet->flow.protocol == IPPROTO_TCP ? 16 : 6);
	__u64 flags = BPF_F_PSEUDO_HDR | (packet->flow.protocol == IPPROTO_UDP ? BPF_F_MARK_MANGLED_0 : 0);
	__be32 v4[2];
	__s64 difference;

	if (packet->v6) {
		v4[0] = flow->from.words[3];
		v4[1] = flow->to.words[3];
		difference = bpf_csum_diff(packet->flow.from.words, 2 * sizeof(struct address), v4, sizeof(v4), 0);
	} else {
		v4[0] = packet->flow.from.words[3];
		v4[1] = packet->flow.to.words[3];
		difference = bpf_csum_diff(v4, sizeof(v4), flow->from.words, 2 * sizeof(struct address), 0);
	}
	return bpf_l4_csum_replace(skb, checksum_offset, 0, difference, flags) != 0;
}

static inline int convert_to_v4(struct __sk_buff *skb, struct packet *packet, struct flow *flow)
{
	struct ipv6_header original;
	struct ipv4_header ip = {
		.version_ihl = 0x45,
		.total_bytes = htons(packet->bytes - V6_HEADER_EXTRA_BYTES),
		.fragment_offset = htons(IPV4_DONT_FRAGMENT),
		.protocol = packet->flow.protocol,
		.from = flow->from.words[3],
		.to = flow->to.words[3],
	};

	if (bpf_skb_load_bytes(skb, packet->l3, &original, sizeof(original)))
		return 1;
	ip.tos = ntohl(original.version_class_flow) >> 20;
	ip.ttl = original.hop_limit;
	ip.checksum = fold_checksum(bpf_csum_diff(NULL, 0, (__be32 *)&ip, sizeof(ip), 0));
	return bpf_skb_change_proto(skb, htons(ETH_P_IP), 0) ||
	       bpf_skb_store_bytes(skb, packet->l3, &ip, sizeof(ip), BPF_F_RECOMPUTE_CSUM);
}

static inline int convert_to_v6(struct __sk_buff *skb, struct packet *packet, struct flow *flow)
{
	struct ipv4_header original;
	struct ipv6_header ip = {
		.payload_bytes = htons(packet->bytes - sizeof(original)),
		.next_header = packet->flow.protocol,
	};

	if (bpf_skb_load_bytes(skb, packet->l3, &original, sizeof(original)))
		return 1;
	ip.version_class_flow = htonl(6 << 28 | original.tos << 20);
	ip.hop_limit = original.ttl;
	memcpy(ip.from, &flow->from, sizeof(ip.from));
	memcpy(ip.to, &flow->to, sizeof(ip.to));
	return bpf_skb_change_proto(skb, htons(ETH_P_IPV6), 0) ||
	       bpf_skb_store_bytes(skb, packet->l3, &ip, sizeof(ip), BPF_F_RECOMPUTE_CSUM);
}

/* Translates the current packet to the other address family. This fails for fragments, and for packets with IP options
 * or extension headers. */
__noinline int translate_family(struct __sk_buff *skb, struct flow *flow)
{
	struct scratch *scratch = get_scratch();
	struct packet *packet;
	__be16 protocol;

	if (!scratch || !flow)
		return 1;
	packet = &scratch->packet;
	if (packet->fragment != UNFRAGMENTED || packet->l4 != packet->l3 + ip_header_bytes(packet->v6) ||
	    update_l4_checksum(skb, packet, flow) ||
	    (packet->v6 ? convert_to_v4(skb, packet, flow) : convert_to_v6(skb, packet, flow)))
		return 1;
	packet->bytes = packet->v6 ? packet->bytes - V6_HEADER_EXTRA_BYTES : packet->bytes + V6_HEADER_EXTRA_BYTES;
	packet->v6 = !packet->v6;
	packet->l4 = packet->l3 + ip_header_bytes(packet->v6);
	protocol = packet->v6 ? htons(ETH_P_IPV6) : htons(ETH_P_IP);
	/* The Ethernet header ends with the protocol. */
	return packet->l3 && bpf_skb_store_bytes(skb, packet->l3 - sizeof(protocol), &protocol, sizeof(protocol), 0);
}

/* Replaces the addresses and ports of the current packet by those of its flow. */
__noinline int translate(struct __sk_buff *skb, struct flow *flow)
{
	struct scratch *scratch = get_scratch();
	struct packet *packet;
	int failed;

	if (!scratch || !flow)
		return 1;
	packet = &scratch->packet;
	if (has_other_family(flow, packet)) {
		failed = translate_family(skb, flow);
		if (!failed && packet->flags & TCP_SYN)
			clamp_mss(skb, packet->l4, TRANSLATED_MSS_MAX);
	} else {
		failed = write_address(skb, packet, &packet->flow.to, &flow->to, 1);
		failed |= write_address(skb, packet, &packet->flow.from, &flow->from, 0);
	}
	failed |= write_port(skb, packet, packet->flow.to_port, flow->to_port, 1);
	failed |= write_port(skb, packet, packet->flow.from_port, flow->from_port, 0);
	return failed;
}
