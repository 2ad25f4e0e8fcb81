//! The scheduler's placement of a large cluster: the time from scratch and after a node died, the number of replicas
//! that move compared with the necessary minimum, and the memory.
//!
//! `cargo bench --bench placement [-- WORD]` prints the tables whose names contain the word. The cluster has 1,000
//! services of ten replicas on 100 nodes. A tenth of the services has a constraint, another a spread preference,
//! another reservations, and another a published host port. Times are processor time, as machines are shared. Like a
//! member, the bench adds the containers of each service to the usage before it places the next service.
#![expect(clippy::print_stdout, reason = "a bench prints its figures")]
#![allow(clippy::unwrap_used, reason = "a bench may panic")]
#![allow(clippy::cast_precision_loss, reason = "figures for people")]
#![allow(clippy::cast_possible_truncation, reason = "small numbers")]

use std::{
    alloc::{GlobalAlloc, Layout, System},
    collections::BTreeMap,
    sync::atomic::{AtomicUsize, Ordering},
};

use fizz_compose::{decode, json::to_tree, problem::Problems};
use fizz_model::{ContainerId, NodeId, ServiceKey, Slot, WallTime, mix};
use fizz_scheduler::{
    Count, ExistingContainer, NodeInfo, NodeTable, PlacedContainer, Placement, PlacementGroup,
    PlacementRequest, PlacementRules, RuntimeAvailability, Schedulability, Usage, place, rebalance,
};
use serde_json::{Value, json};

#[path = "goals.rs"]
#[allow(dead_code, reason = "shared with benches that have other tables")]
mod goals;

use goals::{cpu_micros, percentiles, verdict};

const NODES: u128 = 100;
const SERVICES: u32 = 1000;
const REPLICAS: u32 = 10;

fn main() {
    goals::print_tables(&[("time", time), ("moved", moved), ("memory", memory)]);
}

struct Service {
    key: ServiceKey,
    rules: PlacementRules,
    containers: Vec<ExistingContainer>,
    target_nodes: BTreeMap<Slot, NodeId>,
}

struct Cluster {
    node_table: Vec<NodeInfo>,
    services: Vec<Service>,
    usage: Usage,
}

fn node_info(number: u128) -> NodeInfo {
    let id = u128::from(mix(number as u64)) << 64 | u128::from(mix(number as u64 + 1000));
    let zone = ["a", "b", "c"][number as usize % 3].to_owned();
    NodeInfo {
        id: NodeId(id),
        name: format!("n{number}"),
        labels: [("zone".to_owned(), zone)].into(),
        architecture: "x86_64".to_owned(),
        cpus_milli: 16_000,
        memory_bytes: 64 << 30,
        runtime: RuntimeAvailability::Available,
        schedulability: Schedulability::Schedulable,
        local_resources: [].into(),
    }
}

/// A service of a Compose file.
fn service(number: u32) -> Value {
    let mut service = json!({"image": "app", "deploy": {"placement": {}}});
    let placement = &mut service["deploy"]["placement"];
    match number % 10 {
        1 => placement["constraints"] = json!(["node.labels.zone != c"]),
        2 => placement["preferences"] = json!([{"spread": "node.labels.zone"}]),
        3 => {
            let reservations = json!({"memory": "256m", "cpus": "0.1"});
            service["deploy"]["resources"] = json!({"reservations": reservations});
        }
        4 => {
            let published = (10_000 + number).to_string();
            service["ports"] = json!([{"target": 80, "published": published, "protocol": "tcp"}]);
        }
        _ => {}
    }
    service
}

impl Cluster {
    fn new() -> Self {
        let services = (0..SERVICES).map(|number| {
            let root = json!({"name": "p", "services": {"s": service(number)}});
            let mut problems = Problems::default();
            let project = decode::project(&to_tree(&root), &mut problems).unwrap();
            let spec = project.services.values().next().unwrap();
            let key = ServiceKey {
                project: format!("project-{}", number / 10).parse().unwrap(),
                service: format!("service-{number}").parse().unwrap(),
            };
            let rules = PlacementRules::from_spec(spec, &project);
            Service { key, rules, containers: Vec::new(), target_nodes: BTreeMap::new() }
        });
        let services = services.collect();
        Self { node_table: (1..=NODES).map(node_info).collect(), services, usage: Usage::default() }
    }

    fn placed() -> Self {
        let mut cluster = Self::new();
        cluster.apply_placement();
        cluster
    }

    /// Places all services. Returns the placements and the processor time in milliseconds, including the updates of the
    /// usage.
    fn place(&mut self) -> (Vec<Placement>, f64) {
        let cpu_before = cpu_micros();
        let node_table = NodeTable::new(self.node_table.iter().cloned());
        let mut placements = Vec::with_capacity(self.services.len());
        for service in &self.services {
            let group = PlacementGroup { requests: vec![service.request()], colocated: false };
            let placement = place(&group, &node_table, &self.usage);
            // The usage has the existing containers already.
            for assignment in placement
                .assignments
                .iter()
                .filter(|assignment| assignment.reason != fizz_scheduler::PlacementReason::Kept)
            {
                let container = service.placed_container(assignment.slot, WallTime(1));
                self.usage.add(assignment.node, container);
            }
            placements.push(placement);
        }
        let millis = (cpu_micros() - cpu_before) / 1000.0;
        assert!(placements.iter().all(|placement| placement.unplaced.is_empty()));
        (placements, millis)
    }

    /// Places all services and moves their containers there. Returns the number of moves, and the processor time of the
    /// placement in milliseconds.
    fn apply_placement(&mut self) -> (usize, f64) {
        let (placements, millis) = self.place();
        let mut moves = 0;
        self.usage = Usage::default();
        for (service, placement) in self.services.iter_mut().zip(&placements) {
            let old_containers = std::mem::take(&mut service.containers);
            for assignment in &placement.assignments {
                let is_same = |existing: &&ExistingContainer| {
                    existing.slot == assignment.slot && existing.node == assignment.node
                };
                moves += usize::from(!old_containers.iter().any(|existing| is_same(&existing)));
                service.containers.push(ExistingContainer {
                    slot: assignment.slot,
                    node: assignment.node,
                    keep_priority: 2,
                    is_current: true,
                    created: WallTime(1),
                    id: ContainerId(assignment.slot.0.into()),
                });
                self.usage
                    .add(assignment.node, service.placed_container(assignment.slot, WallTime(1)));
            }
        }
        (moves, millis)
    }

    fn container_count(&self, node: NodeId) -> usize {
        let containers = self.services.iter().flat_map(|service| &service.containers);
        containers.filter(|existing| existing.node == node).count()
    }
}

impl Service {
    fn request(&self) -> PlacementRequest<'_> {
        let Self { key, rules, containers, target_nodes } = self;
        let count = Count::Slots(REPLICAS);
        PlacementRequest {
            service: key,
            rules,
            count,
            slots_to_place: None,
            containers,
            target_nodes,
        }
    }

    fn placed_container(&self, slot: Slot, created: WallTime) -> PlacedContainer<'_> {
        PlacedContainer {
            service: &self.key,
            slot,
            created,
            resource_claim: self.rules.resource_claim(),
        }
    }
}

fn print_row(name: &str, times: &mut [f64], goal: f64) {
    let [median, p99, max] = percentiles(times);
    let (min, verdict) = (times.first().copied().unwrap_or(f64::NAN), verdict(median, goal));
    println!("  {name:<26} {min:8.2} {median:8.2} {p99:8.2} {max:8.2}   goal {goal} ms: {verdict}");
}

/// The load average of the last minute. Other processes affect the caches, and so the processor time.
fn load_average() -> String {
    let text = std::fs::read_to_string("/proc/loadavg").unwrap();
    text.split(' ').next().unwrap().to_owned()
}

fn time(seeds: u64) {
    println!(
        "placement, ms of processor time  least   median      p99      max   ({} replicas of \
         {SERVICES} services on {NODES} nodes, {seeds} runs, load {})",
        SERVICES * REPLICAS,
        load_average(),
    );
    let mut initial_times: Vec<f64> = (0..seeds).map(|_| Cluster::new().place().1).collect();
    print_row("from scratch", &mut initial_times, 50.0);
    let mut cluster = Cluster::placed();
    let mut unchanged_times: Vec<f64> = (0..seeds).map(|_| cluster.place().1).collect();
    print_row("again, nothing changed", &mut unchanged_times, 5.0);
    let failure_times = (0..seeds).map(|seed| {
        let mut cluster = Cluster::placed();
        cluster.node_table[seed as usize % NODES as usize].schedulability = Schedulability::Dead;
        cluster.place().1
    });
    print_row("a node died", &mut failure_times.collect::<Vec<_>>(), 5.0);
    let mut rebalance_times: Vec<f64> = Vec::new();
    let mut cluster = Cluster::placed();
    cluster.node_table.push(node_info(NODES + 1));
    for _ in 0..seeds {
        let cpu_before = cpu_micros();
        let node_table = NodeTable::new(cluster.node_table.iter().cloned());
        let groups = cluster
            .services
            .iter()
            .map(|service| PlacementGroup { requests: vec![service.request()], colocated: false });
        let moves = rebalance(&groups.collect::<Vec<_>>(), &node_table, &cluster.usage);
        rebalance_times.push((cpu_micros() - cpu_before) / 1000.0);
        assert!(!moves.is_empty());
    }
    print_row("rebalance for a new node", &mut rebalance_times, 100.0);
}

fn moved(seeds: u64) {
    println!("replicas moved, compared with the minimum   (the worst of {seeds} runs)");
    let mut worst_ratio: f64 = 0.0;
    for seed in 0..seeds {
        let mut cluster = Cluster::placed();
        let dead_node = &mut cluster.node_table[seed as usize % NODES as usize];
        dead_node.schedulability = Schedulability::Dead;
        let id = dead_node.id;
        let container_count = cluster.container_count(id);
        worst_ratio = worst_ratio.max(cluster.apply_placement().0 as f64 / container_count as f64);
    }
    println!(
        "  a node died: {worst_ratio:.3} of its containers; goal 1.0: {}",
        verdict(worst_ratio, 1.0)
    );
    for (nodes, services) in [(100, 1000), (9, 100), (3, 30)] {
        let (mut max_ratio, mut min_ratio, mut repeated_moves): (f64, f64, usize) =
            (0.0, f64::MAX, 0);
        for seed in 0..seeds {
            let mut cluster = Cluster::new();
            cluster.node_table.truncate(nodes);
            cluster.services.truncate(services);
            let remove_rules = |service: &mut Service| service.rules = PlacementRules::default();
            cluster.services.iter_mut().for_each(remove_rules);
            for service in &mut cluster.services {
                let name = format!("{}-{seed}", service.key.service);
                service.key.service = name.parse().unwrap();
            }
            cluster.apply_placement();
            cluster.node_table.push(node_info(NODES + 1 + u128::from(seed)));
            assert_eq!(cluster.apply_placement().0, 0, "a new node causes no moves");
            let node_table = NodeTable::new(cluster.node_table.iter().cloned());
            let groups = cluster.services.iter();
            let groups: Vec<PlacementGroup<'_>> = groups
                .map(|service| PlacementGroup {
                    requests: vec![service.request()],
                    colocated: false,
                })
                .collect();
            let moves = rebalance(&groups, &node_table, &cluster.usage);
            let share = (services * REPLICAS as usize) as f64 / (nodes + 1) as f64;
            max_ratio = max_ratio.max(moves.len() as f64 / share);
            min_ratio = min_ratio.min(moves.len() as f64 / share);
            for rebalance_move in &moves {
                let service = cluster
                    .services
                    .iter_mut()
                    .find(|service| service.key == rebalance_move.service);
                service.unwrap().target_nodes.insert(rebalance_move.slot, rebalance_move.to);
            }
            assert_eq!(cluster.apply_placement().0, moves.len(), "only the requested moves happen");
            let groups = cluster.services.iter();
            let groups: Vec<PlacementGroup<'_>> = groups
                .map(|service| PlacementGroup {
                    requests: vec![service.request()],
                    colocated: false,
                })
                .collect();
            repeated_moves += rebalance(&groups, &node_table, &cluster.usage).len();
        }
        println!(
            "  rebalance, {nodes} nodes and one more: {min_ratio:.3} to {max_ratio:.3} of its share; goal \
             1.2: {}; a second one moves {repeated_moves}",
            verdict(max_ratio, 1.2)
        );
    }
}

fn memory(_: u64) {
    println!("memory, bytes");
    let bytes_before = allocated_bytes();
    let mut cluster = Cluster::new();
    println!(
        "  rules of a service            {:>8}",
        (allocated_bytes() - bytes_before) / SERVICES as usize
    );
    let bytes_before = allocated_bytes();
    cluster.apply_placement();
    let containers = (SERVICES * REPLICAS) as usize;
    println!(
        "  usage and holders, a container {:>7}",
        (allocated_bytes() - bytes_before) / containers
    );
    let bytes_before = allocated_bytes();
    let usage = cluster.usage.clone();
    println!("  usage of all                  {:>8}", allocated_bytes() - bytes_before);
    let bytes_before = allocated_bytes();
    let node_table = NodeTable::new(cluster.node_table.iter().cloned());
    println!(
        "  a node                        {:>8}",
        (allocated_bytes() - bytes_before) / NODES as usize
    );
    drop((usage, node_table));
}

/// An allocator that counts the allocated bytes.
struct CountingAllocator;

static ALLOCATED_BYTES: AtomicUsize = AtomicUsize::new(0);

fn allocated_bytes() -> usize {
    ALLOCATED_BYTES.load(Ordering::Relaxed)
}

// SAFETY: all calls are forwarded unchanged to the system's allocator.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATED_BYTES.fetch_add(layout.size(), Ordering::Relaxed);
        // SAFETY: the caller upholds the contract of `System`, which is the same.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        ALLOCATED_BYTES.fetch_sub(layout.size(), Ordering::Relaxed);
        // SAFETY: the caller upholds the contract of `System`, which is the same.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;
