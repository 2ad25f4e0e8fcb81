/* Traces listening sockets in the containers' network namespaces. A replica that stops listening is ejected (taken out
 * of load balancing) before it refuses a connection, and one that listens again is reinstated at once. The map
 * `networks` has the container of each network namespace, and `owners` the backend index of each address and port. */
#pragma once
#include "health.h"

/* Counts a socket that has stopped to listen on a port. Returns the number of those that still do: several can share a port
 * (SO_REUSEPORT; separate ones for IPv4 and IPv6). Sockets from before the program was attached are not counted, so the
 * first of them to stop counts as the last one. Then a probe of the daemon reinstates the replica. */
static inline __u32 remove_listener(const struct listener_key *key)
{
	__u32 *count = bpf_map_lookup_elem(&listeners, key);

	return count && *count ? __sync_fetch_and_add(count, -1) - 1 : 0;
}

static inline void add_listener(const struct listener_key *key)
{
	__u32 zero = 0, *count;

	bpf_map_update_elem(&listeners, key, &zero, BPF_NOEXIST);
	count = bpf_map_lookup_elem(&listeners, key);
	if (count)
		__sync_fetch_and_add(count, 1);
}

/* Runs on each change of a socket's state. The arguments are the socket, and the old and the new state
 * (inet_sock_set_state of trace/events/sock.h). */
SECTION("tp_btf/inet_sock_set_state")
int on_socket_state(__u64 *arguments)
{
	int old_state = arguments[1], new_state = arguments[2];
	struct sock *socket = (void *)arguments[0];
	struct backend_key key = { .protocol = IPPROTO_TCP };
	struct listener_key listener = {};
	__be32 *container;

	/* Accepted sockets also start in the state TCP_LISTEN, but never change from it to TCP_CLOSE. */
	if ((new_state != TCP_LISTEN && (old_state != TCP_LISTEN || new_state != TCP_CLOSE)) || socket->sk_protocol != IPPROTO_TCP)
		return 0;
	listener.netns_cookie = socket->__sk_common.skc_net.net->net_cookie;
	listener.port = key.port = htons(socket->__sk_common.skc_num);
	if (new_state == TCP_LISTEN)
		add_listener(&listener);
	else if (remove_listener(&listener))
		return 0;
	container = bpf_map_lookup_elem(&networks, &listener.netns_cookie);
	if (!container)
		return 0;
	key.address = *container;
#pragma clang loop unroll(full)
	for (int v6 = 0; v6 < 2; v6++) {
		__u32 *index;

		key.v6 = v6;
		index = bpf_map_lookup_elem(&owners, &key);
		if (index && new_state == TCP_LISTEN)
			reinstate(*index);
		else if (index)
			eject(*index, REFUSED);
	}
	return 0;
}
