/* Passive health checks: a backend (a replica's port) that refuses a connection, or does not answer it in time, is
 * ejected from its pool (the backends of a published port) at once, without the daemon. It is reinstated when it
 * answers a connection or a probe of the daemon, or listens again. At most half of a pool is ejected. The map `outs`
 * lists the ejected backends for the daemon, and `watches` has each backend's timer for unanswered connections. */
#pragma once
#include "maps.h"

static inline void eject(__u32 index, enum health reason)
{
	__u32 health;
	struct backend *backend = bpf_map_lookup_elem(&backends, &index);
	struct backend_state *state = bpf_map_lookup_elem(&states, &index);
	__u32 pool_index = backend ? backend->pool : 0;
	struct pool *pool = bpf_map_lookup_elem(&pools, &pool_index);

	if (!backend || !state || !pool || state->health != HEALTHY || backend->flags & DRAINING)
		return;
	if (__sync_fetch_and_add(&pool->ejected, 1) >= pool->backends / 2) {
		__sync_fetch_and_add(&pool->ejected, -1);
		return;
	}
	if (__sync_val_compare_and_swap(&state->health, HEALTHY, reason) != HEALTHY) {
		__sync_fetch_and_add(&pool->ejected, -1);
		return;
	}
	health = reason;
	bpf_map_update_elem(&outs, &index, &health, BPF_ANY);
}

static inline void reinstate(__u32 index)
{
	struct backend *backend = bpf_map_lookup_elem(&backends, &index);
	struct backend_state *state = bpf_map_lookup_elem(&states, &index);
	__u32 pool_index = backend ? backend->pool : 0;
	struct pool *pool = bpf_map_lookup_elem(&pools, &pool_index);

	if (!backend || !state || !pool)
		return;
	if (__sync_lock_test_and_set(&state->health, HEALTHY) == HEALTHY)
		return;
	__sync_fetch_and_add(&pool->ejected, -1);
	bpf_map_delete_elem(&outs, &index);
}

static inline int is_ejected(__u32 index)
{
	struct backend_state *state = bpf_map_lookup_elem(&states, &index);

	return state && state->health != HEALTHY;
}

/* Runs when the timer of a backend expires. New connections do not restart a running timer, as that would cost time for
 * each of them. */
static int on_answer_timeout(void *map __attribute__((unused)), __u32 *index, struct watch *watch)
{
	struct backend *backend = bpf_map_lookup_elem(&backends, index);
	struct counts *counters = bpf_map_lookup_elem(&counts, index);
	__u64 unanswered_since, waited_ns;

	/* Set before `unanswered_since_ns` is read: so a connection that starts later restarts the timer. */
	__sync_lock_test_and_set(&watch->timer_state, IDLE);
	unanswered_since = watch->unanswered_since_ns;
	waited_ns = bpf_ktime_get_ns() - unanswered_since;
	if (!unanswered_since || !backend)
		return 0;
	if (waited_ns < backend->answer_timeout_ns) {
		if (__sync_lock_test_and_set(&watch->timer_state, RUNNING) != RUNNING)
			bpf_timer_start(&watch->timer, backend->answer_timeout_ns - waited_ns, 0);
		return 0;
	}
	watch->unanswered_since_ns = 0;
	if (counters)
		__sync_fetch_and_add(&counters->silent, 1);
	eject(*index, SILENT);
	return 0;
}

/* Counts a connection that was routed to a backend. */
static inline void count_connection(__u32 index)
{
	struct counts *counters = bpf_map_lookup_elem(&counts, &index);

	if (counters)
		__sync_fetch_and_add(&counters->connections, 1);
}

/* The first packet of a connection, or a retransmission of it, was sent to a backend: starts the timer for the answer. */
static inline void on_syn_sent(__u32 index)
{
	struct backend *backend = bpf_map_lookup_elem(&backends, &index);
	struct watch *watch = bpf_map_lookup_elem(&watches, &index);
	__u64 old_state;

	if (!backend || !watch || !backend->answer_timeout_ns || watch->unanswered_since_ns)
		return;
	watch->unanswered_since_ns = bpf_ktime_get_ns();
	old_state = __sync_lock_test_and_set(&watch->timer_state, RUNNING);
	if (old_state == RUNNING)
		return;
	if (old_state == UNSET)
		bpf_timer_init(&watch->timer, &watches, CLOCK_MONOTONIC);
	/* Set each time, as the present callback may belong to the program of an earlier daemon. */
	bpf_timer_set_callback(&watch->timer, on_answer_timeout);
	if (bpf_timer_start(&watch->timer, backend->answer_timeout_ns, 0))
		watch->timer_state = UNSET;
}

/* A backend accepted a connection. `answer_ns`: the time that it took, or zero if that is unknown. */
static inline void on_syn_ack(__u32 index, __u64 answer_ns)
{
	struct watch *watch = bpf_map_lookup_elem(&watches, &index);
	struct counts *counters = bpf_map_lookup_elem(&counts, &index);
	struct backend_state *state = bpf_map_lookup_elem(&states, &index);

	if (!watch || !counters || !state)
		return;
	watch->unanswered_since_ns = 0;
	/* A moving average with a weight of 1/8, as for TCP's round-trip time (RFC 6298, 2). */
	if (answer_ns)
		counters->answer_ns = counters->answer_ns ? counters->answer_ns - (counters->answer_ns >> 3) + (answer_ns >> 3) : answer_ns;
	if (state->health != HEALTHY)
		reinstate(index);
}

static inline void on_refused(__u32 index)
{
	struct watch *watch = bpf_map_lookup_elem(&watches, &index);
	struct counts *counters = bpf_map_lookup_elem(&counts, &index);

	if (!watch || !counters)
		return;
	__sync_fetch_and_add(&counters->refused, 1);
	watch->unanswered_since_ns = 0;
	eject(index, REFUSED);
}

static inline void on_reset(__u32 index)
{
	struct counts *counters = bpf_map_lookup_elem(&counts, &index);

	if (counters)
		__sync_fetch_and_add(&counters->resets, 1);
}
