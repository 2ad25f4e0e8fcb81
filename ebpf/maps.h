/* The maps, which are pinned by their names, and functions to use them. A frontend is a published port, a backend is a
 * port of a replica, and a pool is the backends of a frontend. */
#pragma once
#include "layout.h"

#define HASH(name, key_type, value_type, count, kind, flag) \
	struct { \
		MAP_UINT(type, kind); \
		MAP_TYPE(key, key_type); \
		MAP_TYPE(value, value_type); \
		MAP_UINT(max_entries, count); \
		MAP_UINT(map_flags, flag); \
		MAP_UINT(pinning, PIN_BY_NAME); \
	} name SECTION(".maps")
#define ARRAY(name, value_type, count) HASH(name, __u32, value_type, count, BPF_MAP_TYPE_ARRAY, 0)

ARRAY(settings, struct settings, 1);
/* A bit for each TCP port, then one for each UDP port: whether a frontend has the port. Most packets need no other
 * lookup. */
ARRAY(published, __u64, 2 * 65536 / 64);
HASH(frontends, struct frontend_key, struct frontend, FRONTENDS_MAX, BPF_MAP_TYPE_HASH, BPF_F_NO_PREALLOC);
HASH(ranges, struct range_key, __u32, RANGES_MAX, BPF_MAP_TYPE_LPM_TRIE, BPF_F_NO_PREALLOC);
HASH(tables, struct table_key, struct table, 2 * POOLS_MAX, BPF_MAP_TYPE_HASH, BPF_F_NO_PREALLOC);
ARRAY(pools, struct pool, POOLS_MAX);
ARRAY(backends, struct backend, BACKENDS_MAX);
/* The index of the backend at an address and port. */
HASH(owners, struct backend_key, __u32, BACKENDS_MAX, BPF_MAP_TYPE_HASH, BPF_F_NO_PREALLOC);
ARRAY(states, struct backend_state, BACKENDS_MAX);
/* The backends that were ejected (taken out of their pool as unhealthy) and the reason (enum health), for the
 * daemon. */
HASH(outs, __u32, __u32, BACKENDS_MAX, BPF_MAP_TYPE_HASH, BPF_F_NO_PREALLOC);
/* Each backend's timer for unanswered connections, and its statistics. */
ARRAY(watches, struct watch, BACKENDS_MAX);
ARRAY(counts, struct counts, BACKENDS_MAX);
HASH(flows, struct flow_key, struct flow, FLOWS_MAX, BPF_MAP_TYPE_LRU_HASH, 0);
HASH(fragments, struct fragment_key, struct fragment, FRAGMENTS_MAX, BPF_MAP_TYPE_LRU_HASH, 0);
/* The original destinations of redirected sockets. */
HASH(sockets, struct rev_nat_key, struct rev_nat_entry, SOCKETS_MAX, BPF_MAP_TYPE_LRU_HASH, 0);
/* The node's own addresses, and all nodes' gateways: their addresses in the WireGuard mesh. */
HASH(locals, struct address, __u32, LOCALS_MAX, BPF_MAP_TYPE_HASH, BPF_F_NO_PREALLOC);
HASH(peers, __be32, __u32, PEERS_MAX, BPF_MAP_TYPE_HASH, BPF_F_NO_PREALLOC);
/* The address of the container behind each veth pair, by the ifindex of the node's end. */
HASH(ends, __u32, __be32, ENDS_MAX, BPF_MAP_TYPE_HASH, BPF_F_NO_PREALLOC);
/* The address of the container in each network namespace, by the cookie of the namespace. */
HASH(networks, __u64, __be32, ENDS_MAX, BPF_MAP_TYPE_HASH, BPF_F_NO_PREALLOC);
/* The number of sockets that listen on a port, without those from before the program was attached. */
HASH(listeners, struct listener_key, __u32, LISTENERS_MAX, BPF_MAP_TYPE_LRU_HASH, 0);
ARRAY(drops, __u64, DROPS);

static inline struct settings *get_settings(void)
{
	__u32 index = 0;
	return bpf_map_lookup_elem(&settings, &index);
}

/* Drops a packet and counts it. */
static inline int drop(enum drop reason)
{
	__u32 index = reason;
	__u64 *count = bpf_map_lookup_elem(&drops, &index);

	if (count)
		__sync_fetch_and_add(count, 1);
	return TC_ACT_SHOT;
}

/* Whether any frontend has a port. */
static inline int is_published(__u8 protocol, __be16 port)
{
	__u32 bit = ntohs(port) | (protocol == IPPROTO_UDP) << 16;
	__u32 word = bit / 64;
	__u64 *bits = bpf_map_lookup_elem(&published, &word);

	return bits && *bits >> (bit % 64) & 1;
}

static inline int is_local(const struct address *address)
{
	return bpf_map_lookup_elem(&locals, address) != NULL;
}
