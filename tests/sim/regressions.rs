//! Seeds that failed once, and the fault that each of them found. `tests/run.sh --all` runs them all. Each seed failed
//! in the simulator of its time. After a change of the simulator, a seed may run another scenario.

/// The seeds of scenarios without deployments, with the fault that they found.
pub(crate) const REGRESSIONS: &[(u64, &str)] = &[
    (125, "a joining node whose first announcement was lost on all paths stayed unknown for ever"),
    (
        393,
        "a member with a restored data directory trusted a version vector that did not include writes received out of order",
    ),
    (275, "the simulator took a datagram for a replay that had not opened when it first arrived"),
    (
        402,
        "a peer relied on writes that a member had lost through a restored data directory, and collected no garbage",
    ),
    (403, "the messages of a stream overtook each other in a paused member"),
    (
        418,
        "a member with a restored data directory did not try a peer's key, and trusted another peer that had fewer writes",
    ),
    (
        558,
        "the simulator let removed members rejoin a part of the cluster that the others do not hear",
    ),
    (
        626,
        "a member with a restored data directory was not heard, as it tried only its oldest and its newest key",
    ),
    (
        997,
        "a member with a restored data directory trusted a digest that did not include writes received out of order",
    ),
    (277, "the simulator kept the key of a refused rotation, which the daemon removes"),
    (305, "the simulator expected secrets to get a new key while a member could not unwrap any"),
    (325, "a secret kept an old key that the first member in the ring did not have"),
    (148, "the record of the lock was wrapped again with a key that only a removed member had"),
    (380, "old keys were never forgotten after another member had written a node's record"),
    (
        545,
        "a stopped replica gave no reason while its successor waited for a node that had returned",
    ),
    (863, "the simulator denied the newest key to a removed node that had joined again"),
];

/// The seeds of scenarios with deployments, with the fault that they found.
pub(crate) const WORKLOAD_REGRESSIONS: &[(u64, &str)] = &[
    (150, "the simulator took work that was due in a node for an effect of a forged datagram"),
    (208, "the addresses of a removed member were never released"),
    (246, "a replica waited for a port of another replica, which waited for its own turn to move"),
    (270, "a container that was adopted while it ran had no address in the mesh"),
    (336, "two nodes each stopped a replica where only one replica might stop"),
    (572, "in the simulator, a stop ended a later run than the one that it was requested for"),
    (720, "an address was released before other nodes knew that it was allocated"),
    (846, "a container stopped for its successor on another node, which crashed a moment later"),
    (
        1319,
        "a container with a failed liveness check still ran when its successor started elsewhere",
    ),
    (1691, "a start that was reported after the exit counted as another run, which never ended"),
    (2335, "the last write of a removed member stayed for ever"),
    (
        77,
        "a pending replica gave no reason while its successor waited for a node that had returned",
    ),
];
