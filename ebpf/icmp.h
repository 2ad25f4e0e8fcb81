/* ICMP errors about packets of load-balanced connections. Those that arrive are translated, so that the sender of the
 * quoted packet recognises it. This node itself sends one error: that a packet is too big for the WireGuard mesh
 * between the nodes. */
#pragma once
#include "send.h"

enum {
	ICMP_UNREACHABLE = 3,
	ICMP_FRAGMENTATION_NEEDED = 4, /* a code of ICMP_UNREACHABLE */
	ICMP_TIME_EXCEEDED = 11,
	ICMP_PARAMETER_PROBLEM = 12,
	ICMPV6_UNREACHABLE = 1,
	ICMPV6_PACKET_TOO_BIG = 2,
	ICMPV6_PARAMETER_PROBLEM = 4,
};

/* Turns a packet that is too big for the mesh into the ICMP error for its sender (RFC 792 with RFC 1191, 4). */
static inline int build_packet_too_big_v4(struct __sk_buff *skb, const struct settings *settings, const struct packet *packet)
{
	struct {
		struct ipv4_header ip;
		struct icmp_header icmp;
	} headers = {
		.ip = { .version_ihl = 0x45, .ttl = 64, .protocol = IPPROTO_ICMP,
			.from = packet->flow.to.words[3], .to = packet->flow.from.words[3] },
		.icmp = { .type = ICMP_UNREACHABLE, .code = ICMP_FRAGMENTATION_NEEDED },
	};
	/* The longest IPv4 header, and the 8 bytes after it, which contain the ports. */
	__be32 quoted[17];

	if (bpf_skb_load_bytes(skb, packet->l3, quoted, sizeof(quoted)))
		return 1;
	headers.ip.total_bytes = htons(sizeof(headers) + sizeof(quoted));
	headers.ip.checksum = fold_checksum(bpf_csum_diff(NULL, 0, (__be32 *)&headers.ip, sizeof(headers.ip), 0));
	headers.icmp.rest_of_header = htonl(inner_mtu(settings, packet->v6));
	headers.icmp.checksum =
		fold_checksum(bpf_csum_diff(NULL, 0, quoted, sizeof(quoted),
					    bpf_csum_diff(NULL, 0, (__be32 *)&headers.icmp, sizeof(headers.icmp), 0)));
	return bpf_skb_change_tail(skb, packet->l3 + sizeof(quoted), 0) ||
	       bpf_skb_adjust_room(skb, sizeof(headers), BPF_ADJ_ROOM_MAC, 0) ||
	       bpf_skb_store_bytes(skb, packet->l3, &headers, sizeof(headers), 0);
}

/* The same for IPv6 (RFC 4443, 3.2). */
static inline int build_packet_too_big_v6(struct __sk_buff *skb, const struct settings *settings, const struct packet *packet)
{
	struct {
		struct ipv6_header ip;
		struct icmp_header icmp;
	} headers = {
		.ip = { .version_class_flow = htonl(6 << 28), .next_header = IPPROTO_ICMPV6, .hop_limit = 64 },
		.icmp = { .type = ICMPV6_PACKET_TOO_BIG },
	};
	/* The end of the checksum's pseudo-header, after the addresses (RFC 8200, 8.1): length and protocol. */
	__be32 pseudo_header[2] = {};
	/* Two extension headers fit before the transport header. */
	__be32 quoted[20];
	__u64 sum;

	if (bpf_skb_load_bytes(skb, packet->l3, quoted, sizeof(quoted)))
		return 1;
	memcpy(headers.ip.from, &packet->flow.to, sizeof(headers.ip.from));
	memcpy(headers.ip.to, &packet->flow.from, sizeof(headers.ip.to));
	headers.ip.payload_bytes = htons(sizeof(headers.icmp) + sizeof(quoted));
	headers.icmp.rest_of_header = htonl(inner_mtu(settings, packet->v6));
	pseudo_header[0] = htonl(sizeof(headers.icmp) + sizeof(quoted));
	pseudo_header[1] = htonl(IPPROTO_ICMPV6);
	sum = bpf_csum_diff(NULL, 0, headers.ip.from, sizeof(headers.ip.from) + sizeof(headers.ip.to), 0);
	sum = bpf_csum_diff(NULL, 0, pseudo_header, sizeof(pseudo_header), sum);
	sum = bpf_csum_diff(NULL, 0, (__be32 *)&headers.icmp, sizeof(headers.icmp), sum);
	headers.icmp.checksum = fold_checksum(bpf_csum_diff(NULL, 0, quoted, sizeof(quoted), sum));
	return bpf_skb_change_tail(skb, packet->l3 + sizeof(quoted), 0) ||
	       bpf_skb_adjust_room(skb, sizeof(headers), BPF_ADJ_ROOM_MAC, 0) ||
	       bpf_skb_store_bytes(skb, packet->l3, &headers, sizeof(headers), 0);
}

/* Answers the current packet with the ICMP error that it is too big. */
__noinline int send_packet_too_big(struct __sk_buff *skb)
{
	struct settings *settings = get_settings();
	struct scratch *scratch = get_scratch();

	if (!settings || !scratch)
		return drop(FAILED);
	if (scratch->packet.v6 ? build_packet_too_big_v6(skb, settings, &scratch->packet)
			       : build_packet_too_big_v4(skb, settings, &scratch->packet))
		return drop(FAILED);
	/* At a device without hardware addresses, the kernel has no neighbour to look up. */
	return scratch->ingress_if.flags & L3_DEVICE ? bpf_redirect(skb->ifindex, 0) : bpf_redirect_neigh(skb->ifindex, NULL, 0, 0);
}

/* Whether an ICMP message is an error, which quotes the packet that it is about. */
static inline int is_icmp_error(const struct packet *packet, __u8 type)
{
	if (packet->v6)
		return type >= ICMPV6_UNREACHABLE && type <= ICMPV6_PARAMETER_PROBLEM;
	return type == ICMP_UNREACHABLE || type == ICMP_TIME_EXCEEDED || type == ICMP_PARAMETER_PROBLEM;
}

/* Parses the packet that an ICMP error quotes. Its addresses and ports are those that the sender of the error saw. */
static inline int parse_quoted_packet(struct __sk_buff *skb, const struct packet *packet, struct packet *quoted)
{
	struct {
		__be16 from, to;
	} ports;

	memset(quoted, 0, sizeof(*quoted));
	quoted->l3 = packet->l4 + sizeof(struct icmp_header);
	quoted->v6 = packet->v6;
	if (!packet->v6) {
		struct ipv4_header ip;

		if (bpf_skb_load_bytes(skb, quoted->l3, &ip, sizeof(ip)) || ip.fragment_offset & htons(IPV4_OFFSET))
			return 0;
		set_v4(&quoted->flow.from, ip.from);
		set_v4(&quoted->flow.to, ip.to);
		quoted->flow.protocol = ip.protocol;
		quoted->l4 = quoted->l3 + (ip.version_ihl & 15) * 4;
	} else {
		struct ipv6_header ip;

		if (bpf_skb_load_bytes(skb, quoted->l3, &ip, sizeof(ip)))
			return 0;
		memcpy(&quoted->flow.from, ip.from, sizeof(ip.from));
		memcpy(&quoted->flow.to, ip.to, sizeof(ip.to));
		quoted->flow.protocol = ip.next_header;
		quoted->l4 = quoted->l3 + sizeof(ip);
	}
	if (quoted->flow.protocol != IPPROTO_TCP && quoted->flow.protocol != IPPROTO_UDP)
		return 0;
	if (bpf_skb_load_bytes(skb, quoted->l4, &ports, sizeof(ports)))
		return 0;
	quoted->flow.from_port = ports.from;
	quoted->flow.to_port = ports.to;
	return 1;
}

/* Replaces an address of an ICMP error, and one in the packet that it quotes. The ICMP checksum covers the quoted
 * packet, and in IPv6 also the outer addresses. */
static inline int write_icmp_addresses(struct __sk_buff *skb, struct packet *packet, struct packet *quoted,
				       struct address *outer_old, struct address *outer_new, int outer_is_destination,
				       struct address *inner_old, struct address *inner_new, int inner_is_destination)
{
	__u32 checksum_offset = packet->l4 + 2;
	long failed = 0;

	if (!packet->v6) {
		__be32 from = outer_old->words[3], to = outer_new->words[3];
		__be32 inner_from = inner_old->words[3], inner_to = inner_new->words[3];

		failed |= bpf_l3_csum_replace(skb, packet->l3 + 10, from, to, sizeof(to));
		failed |= bpf_skb_store_bytes(skb, packet->l3 + (outer_is_destination ? 16 : 12), &to, sizeof(to), 0);
		/* In the quoted packet, the changes of the address and of the header's checksum cancel out, so the ICMP
		 * checksum stays right. */
		failed |= bpf_l3_csum_replace(skb, quoted->l3 + 10, inner_from, inner_to, sizeof(inner_to));
		failed |= bpf_skb_store_bytes(skb, quoted->l3 + (inner_is_destination ? 16 : 12), &inner_to,
					      sizeof(inner_to), 0);
	} else {
		__s64 change = bpf_csum_diff(outer_old->words, sizeof(*outer_old), outer_new->words, sizeof(*outer_new), 0);

		failed |= bpf_l4_csum_replace(skb, checksum_offset, 0, change, BPF_F_PSEUDO_HDR);
		bpf_csum_update(skb, change);
		failed |= bpf_skb_store_bytes(skb, packet->l3 + (outer_is_destination ? 24 : 8), outer_new, sizeof(*outer_new), 0);
		change = bpf_csum_diff(inner_old->words, sizeof(*inner_old), inner_new->words, sizeof(*inner_new), 0);
		failed |= bpf_l4_csum_replace(skb, checksum_offset, 0, change, 0);
		failed |= bpf_skb_store_bytes(skb, quoted->l3 + (inner_is_destination ? 24 : 8), inner_new,
					      sizeof(*inner_new), 0);
	}
	return failed != 0;
}

static inline int write_quoted_port(struct __sk_buff *skb, struct packet *packet, struct packet *quoted, __be16 old, __be16 new,
				    int is_destination)
{
	long failed = 0;

	if (old == new)
		return 0;
	failed |= bpf_l4_csum_replace(skb, packet->l4 + 2, old, new, sizeof(new));
	failed |= bpf_skb_store_bytes(skb, quoted->l4 + (is_destination ? 2 : 0), &new, sizeof(new), 0);
	return failed != 0;
}
