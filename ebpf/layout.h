/* The keys and values of the maps, by which the daemon and the programs communicate. `src/network/src/ingress/layout.rs` has
 * the same in Rust. The loader compares each size with the one that the compiler wrote into the object. A frontend is a
 * published port, a backend is a port of a replica, and a pool is the backends of a frontend. The mesh is the WireGuard
 * network between all nodes, and a node's gateway is its own IPv4 address in it. */
#pragma once
#include "kernel.h"

/* The largest number of entries of each map. */
enum {
	/* The size of a pool's lookup table: a prime, as Maglev needs (Eisenbud et al., NSDI 2016, 3.4). An entry of the
	 * map stays within 2 KiB; for a larger one the kernel would allocate 4 KiB. */
	MAGLEV_TABLE_SIZE = 983,
	FRONTENDS_MAX = 65536,
	POOLS_MAX = 65536,
	BACKENDS_MAX = 65536,
	RANGES_MAX = 65536,
	FLOWS_MAX = 262144, /* a connection has two entries, one for each direction */
	SOCKETS_MAX = 65536,
	FRAGMENTS_MAX = 8192,
	LOCALS_MAX = 1024,
	ENDS_MAX = 65536,
	PEERS_MAX = 4096,
	LISTENERS_MAX = 65536,
};

/* An address of either family; IPv4's as ::ffff:a.b.c.d (RFC 4291, 2.5.5.2). */
struct address {
	__be32 words[4];
};

/* A published port. `address` is all zero if the port is published at all the node's addresses of a family. */
struct frontend_key {
	struct address address;
	__be16 port;
	__u8 protocol;
	__u8 v6;
};

enum {
	SOURCE_RANGES = 1, /* only clients in its source ranges may connect */
	AFFINITY = 2,      /* session affinity: the client's address alone selects the backend */
	LOCAL_FIRST = 4,   /* its table has only backends of this node; the fallback table has all */
	HOST_OWNED = 8,    /* a process of the host itself uses the port */
};
struct frontend {
	__u32 pool;
	__u32 flags;
};

/* A source range of a pool, as a key of a longest-prefix-match trie. */
struct range_key {
	__u32 prefix_bits; /* 32 for the pool, plus the length of the range's prefix */
	__u32 pool;
	struct address address;
};

/* A pool's Maglev lookup table: indexes of backends. It is replaced by a single update. */
struct table {
	__u16 slots[MAGLEV_TABLE_SIZE];
};
struct table_key {
	__u32 pool;
	__u32 fallback; /* 1: the table with the backends of all nodes, for LOCAL_FIRST */
};

/* The number of backends in a pool, and how many of them the programs have ejected as unhealthy. */
struct pool {
	__u32 backends;
	__u32 ejected;
};

/* A replica's port in one address family. A program that listens on IPv4 only refuses IPv6 connections although it is
 * healthy, so each family has a backend of its own. Before the daemon reuses the index of a backend, it removes all flows
 * to the former one. */
enum {
	DRAINING = 1, /* keeps its connections and gets no new ones */
	V6 = 2,       /* reached by its IPv6 address */
};
struct backend {
	__be32 address; /* its IPv4 address, which is also the last 4 bytes of its IPv6 address */
	__be16 port;
	__u8 protocol;
	__u8 flags;
	__be32 next_hop; /* the address of its node's gateway in the mesh; zero if it is on this node */
	__u32 ifindex; /* the node's end of its veth pair, if it is on this node */
	__u32 pool;
	__u32 padding;
	__u64 answer_timeout_ns; /* how long it may take to answer the first packet of a connection */
};

/* The key by which a backend is found by its address and port. */
struct backend_key {
	__be32 address;
	__be16 port;
	__u8 protocol;
	__u8 v6;
};

/* The health of a backend, as the programs see it. */
enum health {
	HEALTHY = 0,
	REFUSED = 1, /* it answered a connection with a reset, or has stopped listening */
	SILENT = 2, /* it did not answer a connection in time */
};
struct backend_state {
	__u32 health; /* unless HEALTHY, it gets no new connections while others in its pool are HEALTHY */
	__u32 padding;
};
/* The timer for a backend's answer to new connections. */
struct watch {
	__u64 unanswered_since_ns; /* the start of the oldest unanswered connection; zero if there is none */
	struct bpf_timer timer;
	__u64 timer_state; /* enum timer_state */
};
enum timer_state {
	UNSET, /* the timer is not initialised */
	IDLE,
	RUNNING,
};
/* The statistics of a backend: the connections that were routed to it, those that it refused, how often it did not answer
 * one in time, and the open connections that it reset. */
struct counts {
	__u64 connections, refused, silent, resets;
	__u64 answer_ns; /* the time until the first answer to a connection, as a moving average */
};

/* A port in a network namespace, which is identified by its cookie. */
struct listener_key {
	__u64 netns_cookie;
	__be16 port;
	__u16 padding;
	__u32 padding2;
};

/* One direction of a connection, by the addresses and ports of its packets before translation. ORIGINAL: from the client.
 * REPLY: to the client. SNAT: from the client through another node, while the client has a connection with the same port
 * through a third one; the client's port is translated. */
enum { ORIGINAL = 0, REPLY = 1, SNAT = 2 };
struct flow_key {
	struct address from, to;
	__be16 from_port, to_port;
	__u8 protocol;
	__u8 direction;
	__u16 padding;
};
enum flow_state {
	OPENING = 1,
	OPEN = 2,
	CLOSING = 3,
	ENDED = 4,
	BYPASSED = 5, /* a connection that is left to the kernel, such as one that a container opened */
};
enum {
	L3_DEVICE = 1, /* `ifindex` has no hardware addresses */
	VETH_PEER = 2, /* `ifindex` is the node's end of a veth pair: packets are redirected to the container's end */
};
/* The translated addresses and ports of the packets, and where they are sent. */
struct flow {
	struct address from, to;
	__be16 from_port, to_port; /* `to_port` zero: the packets are not translated */
	__u8 state;
	__u8 flags;
	__u16 padding;
	__u32 backend;
	__be32 next_hop; /* the gateway of the node to send them to, through the mesh; zero: send them by `ifindex` */
	__u32 ifindex;
	__u32 padding2;
	__u64 last_seen_ns;
	__u64 created_ns;
};

/* The key of a fragmented datagram. Its value has the ports, which only the first fragment contains. */
struct fragment_key {
	struct address from, to;
	__be32 id;
	__u32 protocol;
};
struct fragment {
	__be16 from_port, to_port;
};

/* The original destination of a socket of the host, before it was redirected to a replica. */
struct rev_nat_key {
	__u64 cookie; /* of the socket */
	struct address address;
	__be16 port;
	__u16 padding;
	__u32 padding2;
};
struct rev_nat_entry {
	struct address address;
	__be16 port;
	__u16 padding;
};

/* The settings of this node. */
struct settings {
	__u64 netns_cookie;        /* of the host's network namespace */
	__u32 mesh_ifindex;
	__u32 mesh_mtu;
	__be32 gateway;            /* this node's address in the mesh's IPv4 network */
	__be32 mesh_network, mesh_mask; /* the mesh's IPv4 network */
	__be32 container_prefix[2]; /* the first 64 bits of all containers' IPv6 addresses */
	__be32 cluster_prefix[2];  /* the first 48 bits of all IPv6 addresses of the cluster */
	__be32 dns_server;         /* the address of the node's DNS server */
};

/* Why packets were dropped. The metrics use the same names (`DROPS` in layout.rs). */
enum drop {
	MALFORMED,
	NOT_ALLOWED, /* from outside the frontend's source ranges */
	FORGED,      /* from outside, with a source address of the cluster */
	NO_BACKEND,
	FRAGMENTED,  /* a fragment whose first one was not seen */
	STRAY,       /* a reply of no known connection */
	STRANGER,    /* from the mesh, but not sent by a node, or not to a backend */
	FAILED,      /* the kernel refused to change the packet */
	DROPS,
};
