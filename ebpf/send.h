/* Sends translated packets: to a container, into the WireGuard mesh between the nodes, or back to the client. */
#pragma once
#include "packet.h"

enum { TCP_OPTIONS_MAX = 20 };

static inline __u16 fold_checksum(__u64 sum)
{
	sum = (sum & 0xffff) + (sum >> 16);
	sum = (sum & 0xffff) + (sum >> 16);
	sum = (sum & 0xffff) + (sum >> 16);
	return ~sum;
}

/* The size of an IP header without options. An encapsulated packet has an outer header of the same address family, as only
 * Linux 6.3 and newer can encapsulate one family in the other. */
static inline __u32 ip_header_bytes(int v6)
{
	return v6 ? sizeof(struct ipv6_header) : sizeof(struct ipv4_header);
}

/* The largest packet that can be encapsulated and sent through the mesh. */
static inline __u32 inner_mtu(const struct settings *settings, int v6)
{
	return settings->mesh_mtu - ip_header_bytes(v6);
}

/* Whether a packet is larger than the MTU and must not be fragmented. For one that the kernel has merged from several
 * (GSO), the size of a segment counts, as it is segmented again. */
static inline int is_too_big(struct __sk_buff *skb, const struct packet *packet, __u32 mtu)
{
	__u32 header_bytes = packet->l4 - packet->l3 + (packet->flow.protocol == IPPROTO_TCP ? 20 : 8);
	__u32 bytes = skb->gso_size ? skb->gso_size + header_bytes : packet->bytes;

	return packet->dont_fragment && bytes > mtu;
}

/* Lowers the maximum segment size (MSS) in the TCP options of a SYN to `mss_max` (RFC 9293, 3.7.1). */
__noinline int clamp_mss(struct __sk_buff *skb, __u32 l4, __u32 mss_max)
{
	__u32 offset = l4 + sizeof(struct tcp_header), end;
	struct tcp_header tcp;

	if (bpf_skb_load_bytes(skb, l4, &tcp, sizeof(tcp)))
		return 0;
	end = l4 + (tcp.data_offset >> 4) * 4;
	for (int index = 0; index < TCP_OPTIONS_MAX; index++) {
		struct {
			__u8 kind, bytes;
			__be16 value;
		} option;
		__be16 new_mss = htons(mss_max);

		if (offset + 2 > end || bpf_skb_load_bytes(skb, offset, &option, 2) || option.kind == 0)
			return 0;
		if (option.kind == 1) {
			offset++;
			continue;
		}
		if (option.kind == 2 && option.bytes == 4) {
			if (bpf_skb_load_bytes(skb, offset, &option, 4) || ntohs(option.value) <= (mss_max & 0xffff))
				return 0;
			/* The checksum covers 16-bit words, and the value may span two of them. */
			if ((offset - l4) & 1) {
				__be16 old = (__be16)__builtin_bswap16(option.value), new = (__be16)__builtin_bswap16(new_mss);

				bpf_l4_csum_replace(skb, l4 + 16, old, new, 2);
			} else {
				bpf_l4_csum_replace(skb, l4 + 16, option.value, new_mss, 2);
			}
			bpf_skb_store_bytes(skb, offset + 2, &new_mss, sizeof(new_mss), 0);
			return 0;
		}
		if (option.bytes < 2)
			return 0;
		offset += option.bytes;
	}
	return 0;
}

static inline int encapsulate_v4(struct __sk_buff *skb, const struct settings *settings, const struct packet *packet, __be32 to)
{
	struct ipv4_header ip = {
		.version_ihl = 0x45,
		.total_bytes = htons(packet->bytes + sizeof(ip)),
		.ttl = 64,
		.protocol = IPPROTO_IPIP,
		.from = settings->gateway,
		.to = to,
	};

	ip.checksum = fold_checksum(bpf_csum_diff(NULL, 0, (__be32 *)&ip, sizeof(ip), 0));
	return bpf_skb_adjust_room(skb, sizeof(ip), BPF_ADJ_ROOM_MAC, BPF_F_ADJ_ROOM_FIXED_GSO | BPF_F_ADJ_ROOM_ENCAP_L3_IPV4) ||
	       bpf_skb_store_bytes(skb, packet->l3, &ip, sizeof(ip), 0);
}

static inline int encapsulate_v6(struct __sk_buff *skb, const struct settings *settings, const struct packet *packet, __be32 to)
{
	struct ipv6_header ip = {
		.version_class_flow = htonl(6 << 28),
		.payload_bytes = htons(packet->bytes),
		.next_header = IPPROTO_IPV6,
		.hop_limit = 64,
	};
	struct address address;

	set_container_address(settings, &address, settings->gateway, 1);
	memcpy(ip.from, &address, sizeof(ip.from));
	set_container_address(settings, &address, to, 1);
	memcpy(ip.to, &address, sizeof(ip.to));
	return bpf_skb_adjust_room(skb, sizeof(ip), BPF_ADJ_ROOM_MAC, BPF_F_ADJ_ROOM_FIXED_GSO | BPF_F_ADJ_ROOM_ENCAP_L3_IPV6) ||
	       bpf_skb_store_bytes(skb, packet->l3, &ip, sizeof(ip), 0);
}

/* Encapsulates the current packet, and sends it through the mesh to the node with this gateway, its own address in the
 * mesh (RFC 2003; RFC 2473 for IPv6). The outer addresses are the gateways of both nodes, and the inner
 * packet keeps its own. */
__noinline int send_through_mesh(struct __sk_buff *skb, __be32 gateway)
{
	struct settings *settings = get_settings();
	struct scratch *scratch = get_scratch();
	struct packet *packet;

	if (!settings || !scratch || !settings->gateway || !settings->mesh_ifindex)
		return drop(FAILED);
	packet = &scratch->packet;
	/* Removes the padding of short Ethernet frames. */
	if (!skb->gso_size && skb->len > packet->l3 + packet->bytes && bpf_skb_change_tail(skb, packet->l3 + packet->bytes, 0))
		return drop(FAILED);
	if (packet->v6 ? encapsulate_v6(skb, settings, packet, gateway) : encapsulate_v4(skb, settings, packet, gateway))
		return drop(FAILED);
	return bpf_redirect(settings->mesh_ifindex, 0);
}

static inline int send(struct __sk_buff *skb, const struct settings *settings, const struct packet *packet, const struct flow *flow)
{
	if (flow->next_hop) {
		if (packet->flags & TCP_SYN)
			clamp_mss(skb, packet->l4, inner_mtu(settings, packet->v6) - (packet->v6 ? 60 : 40));
		return send_through_mesh(skb, flow->next_hop);
	}
	if (flow->flags & VETH_PEER)
		return bpf_redirect_peer(flow->ifindex, 0);
	if (flow->flags & L3_DEVICE)
		return bpf_redirect(flow->ifindex, 0);
	/* The kernel's forwarding would drop the packet because of its source address, so it is bypassed. */
	return bpf_redirect_neigh(flow->ifindex, NULL, 0, 0);
}
