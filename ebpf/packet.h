/* Parses packets, and rewrites their addresses and ports. */
#pragma once
#include "maps.h"

/* How many IPv6 extension headers of a packet are parsed. */
enum { EXTENSIONS_MAX = 4 };

static inline int is_v4(const struct address *address)
{
	return !address->words[0] && !address->words[1] && address->words[2] == htonl(0xffff);
}

static inline void set_v4(struct address *address, __be32 v4)
{
	address->words[0] = address->words[1] = 0;
	address->words[2] = htonl(0xffff);
	address->words[3] = v4;
}

static inline int same_address(const struct address *a, const struct address *b)
{
	return a->words[0] == b->words[0] && a->words[1] == b->words[1] && a->words[2] == b->words[2] &&
	       a->words[3] == b->words[3];
}

/* Whether an address is not valid as a source: loopback, multicast or unspecified. */
static inline int is_martian(const struct address *address)
{
	if (is_v4(address)) {
		__u32 first = ntohl(address->words[3]) >> 24;
		return first == 0 || first == 127 || first >= 224;
	}
	return (ntohl(address->words[0]) >> 24) == 0xff ||
	       (!address->words[0] && !address->words[1] && !address->words[2] && ntohl(address->words[3]) <= 1);
}

/* Whether an IPv6 address is link-local, and so may belong to a different host on each link (RFC 4291, 2.5.6). */
static inline int is_link_local(const struct address *address)
{
	return (address->words[0] & htonl(0xffc00000)) == htonl(0xfe800000);
}

/* Whether an address belongs to the cluster: to a container, or to a node in the WireGuard mesh between the nodes. */
static inline int is_cluster_address(const struct settings *settings, const struct address *address)
{
	if (is_v4(address))
		return (address->words[3] & settings->mesh_mask) == settings->mesh_network;
	return address->words[0] == settings->cluster_prefix[0] &&
	       !((address->words[1] ^ settings->cluster_prefix[1]) & htonl(0xffff0000));
}

/* Whether the host has a socket that receives packets with these addresses and ports. */
static inline int has_socket(void *context, const struct flow_key *flow, int is_v6)
{
	struct bpf_sock_tuple tuple;
	struct bpf_sock *socket;
	__u32 bytes;

	if (is_v6) {
		memcpy(tuple.ipv6.saddr, &flow->from, sizeof(tuple.ipv6.saddr));
		memcpy(tuple.ipv6.daddr, &flow->to, sizeof(tuple.ipv6.daddr));
		tuple.ipv6.sport = flow->from_port;
		tuple.ipv6.dport = flow->to_port;
		bytes = sizeof(tuple.ipv6);
	} else {
		tuple.ipv4.saddr = flow->from.words[3];
		tuple.ipv4.daddr = flow->to.words[3];
		tuple.ipv4.sport = flow->from_port;
		tuple.ipv4.dport = flow->to_port;
		bytes = sizeof(tuple.ipv4);
	}
	socket = flow->protocol == IPPROTO_TCP ? bpf_skc_lookup_tcp(context, &tuple, bytes, BPF_F_CURRENT_NETNS, 0)
					       : bpf_sk_lookup_udp(context, &tuple, bytes, BPF_F_CURRENT_NETNS, 0);
	if (!socket)
		return 0;
	bpf_sk_release(socket);
	return 1;
}

/* Sets an address to the IPv4 or IPv6 address of a container, which is identified by its IPv4 address. */
static inline void set_container_address(const struct settings *settings, struct address *address, __be32 v4, int v6)
{
	if (!v6)
		return set_v4(address, v4);
	address->words[0] = settings->container_prefix[0];
	address->words[1] = settings->container_prefix[1];
	address->words[2] = 0;
	address->words[3] = v4;
}

/* Whether an IPv6 address is in the containers' network. Its last bytes are the container's IPv4 address. */
static inline int is_container_ipv6(const struct settings *settings, const struct address *address)
{
	return address->words[0] == settings->container_prefix[0] && address->words[1] == settings->container_prefix[1] &&
	       !address->words[2];
}

/* The index of the backend (a replica's port) with an address and port, from the map `owners`. */
static inline __u32 *find_backend_index(const struct settings *settings, const struct address *address, __be16 port, __u8 protocol)
{
	struct backend_key key = { .address = address->words[3], .port = port, .protocol = protocol, .v6 = !is_v4(address) };

	return is_v4(address) || is_container_ipv6(settings, address) ? bpf_map_lookup_elem(&owners, &key) : NULL;
}

enum fragment_position {
	UNFRAGMENTED,
	FIRST_FRAGMENT, /* the one that has the ports */
	LATER_FRAGMENT,
};
struct packet {
	struct flow_key flow; /* the addresses and ports before translation */
	__u32 l3, l4; /* the offsets of the network and transport headers */
	__u32 bytes; /* the length from l3 on */
	__be32 id; /* the identification field, which all fragments of a datagram share */
	__u8 v6;
	__u8 flags; /* TCP's */
	__u8 fragment; /* enum fragment_position */
	__u8 dont_fragment;
};

enum parse_result { TCP_OR_UDP, OTHER_PROTOCOL, INVALID };

/* The interface by which a packet arrived, and by which its replies leave. */
struct ingress_if {
	__u32 ifindex;
	__u8 flags; /* for the reply direction of the flow: L3_DEVICE, VETH_PEER */
	__u8 is_internal; /* a container's or the mesh's: source addresses of the cluster are valid */
};

/* The working memory of the programs at network interfaces. It is too large for the stack of 512 bytes, and before
 * Linux 6.2 a function cannot use a map key on the stack of its caller. These programs do not interrupt each other, so one
 * area per processor is enough. */
struct scratch {
	struct ingress_if ingress_if;
	struct packet packet;
	struct packet quoted; /* the packet that `packet` quotes, if that is an ICMP error */
	struct flow_key key; /* the key to look up a flow */
	struct flow flow, reply_flow; /* flows before they are stored */
};
struct {
	MAP_UINT(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	MAP_TYPE(key, __u32);
	MAP_TYPE(value, struct scratch);
	MAP_UINT(max_entries, 1);
} scratch_areas SECTION(".maps");

static inline struct scratch *get_scratch(void)
{
	__u32 index = 0;
	return bpf_map_lookup_elem(&scratch_areas, &index);
}

/* The length of a packet by the length field of its header, to which `header_bytes` are added (in IPv6 the field does not
 * include the header). The field is zero if the kernel has merged more than it can express (BIG TCP); then the length of
 * the buffer counts. */
static inline __u32 packet_bytes(struct __sk_buff *skb, const struct packet *packet, __be16 length_field, __u32 header_bytes)
{
	return !length_field && skb->gso_size ? skb->len - packet->l3 : header_bytes + ntohs(length_field);
}

static inline enum parse_result parse_v4(struct __sk_buff *skb, struct packet *packet)
{
	struct ipv4_header ip;
	__u32 header_bytes;

	if (bpf_skb_load_bytes(skb, packet->l3, &ip, sizeof(ip)))
		return INVALID;
	header_bytes = (ip.version_ihl & 15) * 4;
	packet->bytes = packet_bytes(skb, packet, ip.total_bytes, 0);
	if (ip.version_ihl >> 4 != 4 || header_bytes < sizeof(ip))
		return INVALID;
	set_v4(&packet->flow.from, ip.from);
	set_v4(&packet->flow.to, ip.to);
	packet->flow.protocol = ip.protocol;
	packet->l4 = packet->l3 + header_bytes;
	packet->dont_fragment = !!(ip.fragment_offset & htons(IPV4_DONT_FRAGMENT));
	if (ip.fragment_offset & htons(IPV4_OFFSET))
		packet->fragment = LATER_FRAGMENT;
	else if (ip.fragment_offset & htons(IPV4_MORE_FRAGMENTS))
		packet->fragment = FIRST_FRAGMENT;
	packet->id = ip.id;
	return packet->bytes < header_bytes || skb->len - packet->l3 < packet->bytes ? INVALID : TCP_OR_UDP;
}

static inline enum parse_result parse_v6(struct __sk_buff *skb, struct packet *packet)
{
	struct ipv6_header ip;
	__u8 next_header;

	if (bpf_skb_load_bytes(skb, packet->l3, &ip, sizeof(ip)))
		return INVALID;
	memcpy(&packet->flow.from, ip.from, sizeof(ip.from));
	memcpy(&packet->flow.to, ip.to, sizeof(ip.to));
	packet->v6 = packet->dont_fragment = 1;
	packet->l4 = packet->l3 + sizeof(ip);
	packet->bytes = packet_bytes(skb, packet, ip.payload_bytes, sizeof(ip));
	if (ntohl(ip.version_class_flow) >> 28 != 6 || skb->len - packet->l3 < packet->bytes)
		return INVALID;
	next_header = ip.next_header;
	for (int index = 0; index < EXTENSIONS_MAX; index++) {
		struct ipv6_fragment extension;

		if (next_header == IPPROTO_FRAGMENT) {
			if (bpf_skb_load_bytes(skb, packet->l4, &extension, sizeof(extension)))
				return INVALID;
			packet->fragment = extension.offset_more & htons(0xfff8)  ? LATER_FRAGMENT
				   : extension.offset_more & htons(1) ? FIRST_FRAGMENT
								      : UNFRAGMENTED;
			packet->id = extension.id;
			packet->l4 += sizeof(extension);
		} else if (next_header == IPPROTO_HOPOPTS || next_header == IPPROTO_ROUTING || next_header == IPPROTO_DSTOPTS) {
			if (bpf_skb_load_bytes(skb, packet->l4, &extension, 2))
				return INVALID;
			/* The second byte of these headers is their length in units of 8 bytes, without the first 8
			 * bytes. */
			packet->l4 += (extension.reserved + 1) * 8;
		} else {
			break;
		}
		next_header = extension.next_header;
		if (packet->fragment == LATER_FRAGMENT)
			break;
	}
	packet->flow.protocol = next_header;
	return TCP_OR_UDP;
}

/* Parses the packet whose network header starts at `l3`, and stores it in the scratch area as the current packet. If it is
 * neither TCP nor UDP, the result is OTHER_PROTOCOL, and the ports are not set. */
__noinline int parse(struct __sk_buff *skb, __u32 l3)
{
	struct scratch *scratch = get_scratch();
	struct packet *packet;
	enum parse_result result;
	__u32 l4_bytes;

	if (!scratch)
		return INVALID;
	packet = &scratch->packet;
	memset(packet, 0, sizeof(*packet));
	packet->l3 = l3;
	if (skb->protocol == htons(ETH_P_IP))
		result = parse_v4(skb, packet);
	else if (skb->protocol == htons(ETH_P_IPV6))
		result = parse_v6(skb, packet);
	else
		return OTHER_PROTOCOL;
	if (result != TCP_OR_UDP)
		return result;
	if (packet->l4 > l3 + packet->bytes)
		return INVALID;
	l4_bytes = l3 + packet->bytes - packet->l4;
	if (packet->flow.protocol == IPPROTO_TCP) {
		struct tcp_header tcp;

		if (packet->fragment == LATER_FRAGMENT)
			return TCP_OR_UDP;
		if (bpf_skb_load_bytes(skb, packet->l4, &tcp, sizeof(tcp)) || (tcp.data_offset >> 4) * 4 < (int)sizeof(tcp) ||
		    (tcp.data_offset >> 4) * 4u > l4_bytes)
			return INVALID;
		packet->flow.from_port = tcp.from;
		packet->flow.to_port = tcp.to;
		packet->flags = tcp.flags;
		return TCP_OR_UDP;
	}
	if (packet->flow.protocol == IPPROTO_UDP) {
		struct udp_header udp;

		if (packet->fragment == LATER_FRAGMENT)
			return TCP_OR_UDP;
		if (bpf_skb_load_bytes(skb, packet->l4, &udp, sizeof(udp)) || ntohs(udp.bytes) < sizeof(udp) ||
		    (packet->fragment == UNFRAGMENTED ? ntohs(udp.bytes) : sizeof(udp)) > l4_bytes)
			return INVALID;
		packet->flow.from_port = udp.from;
		packet->flow.to_port = udp.to;
		return TCP_OR_UDP;
	}
	return OTHER_PROTOCOL;
}

/* Stores the ports of a first fragment, and sets those of a later one. Returns zero if a later fragment arrives before the
 * first: its ports are unknown, and it is lost. */
__noinline int resolve_fragment_ports(void)
{
	struct scratch *scratch = get_scratch();
	struct fragment_key key = {};
	struct fragment ports;
	struct fragment *stored;
	struct packet *packet;

	if (!scratch)
		return 0;
	packet = &scratch->packet;
	key.from = packet->flow.from;
	key.to = packet->flow.to;
	key.id = packet->id;
	key.protocol = packet->flow.protocol;
	ports.from_port = packet->flow.from_port;
	ports.to_port = packet->flow.to_port;
	if (packet->fragment == FIRST_FRAGMENT)
		bpf_map_update_elem(&fragments, &key, &ports, BPF_ANY);
	if (packet->fragment != LATER_FRAGMENT)
		return 1;
	stored = bpf_map_lookup_elem(&fragments, &key);
	if (!stored)
		return 0;
	packet->flow.from_port = stored->from_port;
	packet->flow.to_port = stored->to_port;
	return 1;
}

/* Replaces an address, and updates the checksums that cover it. A packet may also have a sum of all its bytes from the
 * network card (CHECKSUM_COMPLETE). In IPv4 bpf_l4_csum_replace updates that sum, too. In IPv6 the changes of the address
 * and of the transport's checksum cancel out, which that function takes into account only since Linux 6.16. So
 * bpf_csum_update corrects the sum. */
static inline int write_address(struct __sk_buff *skb, struct packet *packet, struct address *old, struct address *new,
				int is_destination)
{
	__u32 checksum_offset = packet->l4 + (packet->flow.protocol == IPPROTO_TCP ? 16 : 6);
	__u64 flags = BPF_F_PSEUDO_HDR | (packet->flow.protocol == IPPROTO_UDP ? BPF_F_MARK_MANGLED_0 : 0);
	long failed = 0;

	if (same_address(old, new))
		return 0;
	if (!packet->v6) {
		__be32 from = old->words[3], to = new->words[3];

		if (packet->fragment != LATER_FRAGMENT)
			failed |= bpf_l4_csum_replace(skb, checksum_offset, from, to, flags | sizeof(to));
		failed |= bpf_l3_csum_replace(skb, packet->l3 + 10, from, to, sizeof(to));
		failed |= bpf_skb_store_bytes(skb, packet->l3 + (is_destination ? 16 : 12), &to, sizeof(to), 0);
	} else {
		__s64 change = bpf_csum_diff(old->words, sizeof(*old), new->words, sizeof(*new), 0);

		if (packet->fragment != LATER_FRAGMENT)
			failed |= bpf_l4_csum_replace(skb, checksum_offset, 0, change, flags);
		bpf_csum_update(skb, change);
		failed |= bpf_skb_store_bytes(skb, packet->l3 + (is_destination ? 24 : 8), new, sizeof(*new), 0);
	}
	return failed != 0;
}

static inline int write_port(struct __sk_buff *skb, struct packet *packet, __be16 old, __be16 new, int is_destination)
{
	int is_tcp = packet->flow.protocol == IPPROTO_TCP;
	__u64 flags = (is_tcp ? 0 : BPF_F_MARK_MANGLED_0) | sizeof(new);
	long failed = 0;

	if (old == new || packet->fragment == LATER_FRAGMENT)
		return 0;
	failed |= bpf_l4_csum_replace(skb, packet->l4 + (is_tcp ? 16 : 6), old, new, flags);
	failed |= bpf_skb_store_bytes(skb, packet->l4 + (is_destination ? 2 : 0), &new, sizeof(new), 0);
	return failed != 0;
}
