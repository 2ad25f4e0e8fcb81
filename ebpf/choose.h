/* Selects the backend of a connection. All nodes select the same one, without communication. A frontend is a published
 * port, a backend is a port of a replica, and a pool is the backends of a frontend. A backend is ejected if it has
 * failed the passive health check (health.h). */
#pragma once
#include "health.h"
#include "packet.h"

enum {
	SLOT_TRIES_MAX = 32, /* how many slots of a lookup table are tried if their backends are ejected */
	DNS_PORT = 53,
};

static inline __u32 mix_hash(__u32 hash, __u32 value)
{
	hash ^= value;
	hash *= 0x9e3779b1;
	return hash ^ hash >> 15;
}

/* The hash of the client and the published port, without the address to which the client connects. So all nodes select
 * the same backend, and another node can take over the connections of a failed one. */
static inline __u32 hash_flow(const struct flow_key *flow, __u32 flags)
{
	__u32 hash = mix_hash(0x46697a7a, flow->from.words[3]);

	hash = mix_hash(hash, flow->from.words[0] ^ flow->from.words[1]);
	hash = mix_hash(hash, flow->from.words[2] ^ flow->protocol);
	hash = mix_hash(hash, flow->to_port);
	return flags & AFFINITY ? hash : mix_hash(hash, flow->from_port);
}

/* The hash for another try. It does not move by equal steps through the table, as the table is filled in equal steps, and
 * so each try could select the same backend. */
static inline __u32 rehash(__u32 hash, __u32 try)
{
	return try ? mix_hash(hash, try * 0x85ebca6b) : hash;
}

/* Finds the first healthy backend for a hash. `first` is set to the one that would be selected if all were healthy. */
static inline int select_healthy(const struct table_key *key, __u32 hash, __u32 *first, __u32 *index)
{
	struct table *table = bpf_map_lookup_elem(&tables, key);

	if (!table)
		return 0;
	for (__u32 try = 0; try < SLOT_TRIES_MAX; try++) {
		__u64 slot = (__u64)rehash(hash, try) * MAGLEV_TABLE_SIZE >> 32;

		/* The compiler would remove the check as always true, but the verifier needs it. */
		asm volatile("" : "+r"(slot));
		if (slot >= MAGLEV_TABLE_SIZE)
			return 0;
		*index = table->slots[slot];
		if (!try)
			*first = *index;
		if (!is_ejected(*index))
			return 1;
	}
	return 0;
}

/* Selects a backend from a pool's lookup table by a hash (Maglev: Eisenbud et al., NSDI 2016, 3.4). Returns its index, or
 * BACKENDS_MAX if the pool is empty. If no backend is healthy, health is ignored. */
__noinline int select_backend(__u32 pool, __u32 flags, __u32 hash)
{
	struct table_key key = { .pool = pool };
	__u32 first = BACKENDS_MAX, index = 0;

	if (select_healthy(&key, hash, &first, &index))
		return index;
	key.fallback = 1;
	if (flags & LOCAL_FIRST && select_healthy(&key, hash, &first, &index))
		return index;
	return first;
}

static inline int has_backends(const struct frontend *frontend)
{
	struct table_key key = { .pool = frontend->pool };

	return bpf_map_lookup_elem(&tables, &key) != NULL;
}

/* Whether a packet is a DNS query to the node itself, which has precedence over a service that publishes port 53. */
static inline int is_dns_query(const struct settings *settings, const struct address *address, __be16 port)
{
	return port == htons(DNS_PORT) &&
	       (is_cluster_address(settings, address) || (is_v4(address) && address->words[3] == settings->dns_server));
}

/* The frontend for a packet. No packet from a link may reach a port that is published at a loopback address only: that is
 * for local processes, whose connections are redirected at their sockets. */
static inline struct frontend *find_frontend(const struct settings *settings, const struct flow_key *flow)
{
	struct frontend_key key = { .address = flow->to, .port = flow->to_port, .protocol = flow->protocol, .v6 = !is_v4(&flow->to) };
	struct frontend *frontend = is_martian(&flow->to) ? NULL : bpf_map_lookup_elem(&frontends, &key);

	if (frontend)
		return frontend;
	if (!is_local(&flow->to) || is_dns_query(settings, &flow->to, flow->to_port))
		return NULL;
	memset(&key.address, 0, sizeof(key.address));
	return bpf_map_lookup_elem(&frontends, &key);
}

static inline int is_source_allowed(const struct frontend *frontend, const struct address *source)
{
	struct range_key key = { .prefix_bits = 32 + 128, .pool = frontend->pool, .address = *source };

	return !(frontend->flags & SOURCE_RANGES) || bpf_map_lookup_elem(&ranges, &key);
}
