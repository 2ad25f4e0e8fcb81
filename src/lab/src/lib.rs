//! The machinery of `fizz lab`. A *lab* is a cluster on one machine, for trying Fizz and for testing it.
//!
//! Every node has its own network, mount, PID, UTS, IPC and cgroup namespaces, its own data below `/var/lib/fizz-lab`,
//! its own container runtime and its own daemon. The nodes are connected by a [switch]: one more network namespace with
//! a bridge, where nftables drops packets to simulate partitions and packet loss.
//!
//! When the [init process](machine) of a node is killed, the kernel kills all processes of the node, as a power failure
//! does. The node's namespaces, mounts and network interfaces end with them. Only its files remain, which [record]
//! finds by the lab's name. The lab's *record* is the file with its properties, such as the number of nodes.

pub mod boot;
pub mod cgroups;
pub mod cluster;
pub mod engine;
pub mod faults;
mod links;
pub mod machine;
pub mod model;
pub mod namespaces;
pub mod node_state;
pub mod process;
mod reboot;
pub mod record;
mod resolver;
pub mod spawn;
pub mod switch;
pub mod wan;
