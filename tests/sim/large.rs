//! A large cluster: hundreds of nodes, a thousand services, and a few faults.

use fizz_testing::{MILLI, Micros, SECOND};

use crate::{
    events::SimEvent,
    simulation::Simulation,
    stacks::{ServiceKind, Stack},
    workload::Workload,
};

/// The time between two joining nodes, and between two deployments.
const INTERVAL: Micros = 50 * MILLI;

/// The number of deployments that are updated.
const UPDATED_COUNT: usize = 20;

impl Simulation {
    /// Deploys this number of services, and updates some of them while nodes crash and the network is partitioned.
    pub(crate) fn run_large_cluster(&mut self, services: usize) {
        self.randomize_machines();
        let random = &mut self.random;
        let stack = |index: usize| {
            let stack = Stack::new(index, Some(ServiceKind::Replicated), random);
            Stack { replicas: 1 + (stack.replicas - 1) % 2, ..stack }
        };
        let stacks = (0..services).map(stack).collect();
        let workload = Workload { stacks, is_fault_free: true, ..Workload::default() };
        self.workload = Some(Box::new(workload));
        self.bootstrap();
        for newcomer in 1..self.machines.len() {
            self.advance(INTERVAL);
            let introducer = self.random.below(newcomer.div_ceil(2));
            self.join(newcomer, introducer);
        }
        self.advance(20 * SECOND);
        self.join_remaining();
        self.report_time("all nodes have joined");
        for stack_index in 0..services {
            self.deploy(stack_index);
            self.advance(INTERVAL);
        }
        self.await_healthy_services("the first deployments");
        self.report_time("all services are healthy");
        for stack_index in 0..UPDATED_COUNT.min(services) {
            self.change_image(stack_index, stack_index % 5 != 4);
        }
        self.await_healthy_services("some updates");
        self.report_time("some services are updated");
        self.inject_some_faults();
        self.await_healthy_services("all faults");
        self.report_time("the cluster has recovered from all faults");
        self.check_idle();
        self.report_time("the cluster was idle for a minute");
    }

    /// Three nodes crash, one of them with all its containers, and the network is partitioned.
    fn inject_some_faults(&mut self) {
        self.workload().is_fault_free = false;
        let count = self.machines.len();
        for (index, delay) in [(count / 2, 2 * SECOND), (count / 3, 15 * SECOND)] {
            self.crash(index);
            self.queue.schedule(self.queue.now + delay, SimEvent::Boot(index));
        }
        self.cut_machine_power(count / 4);
        self.queue.schedule(self.queue.now + 20 * SECOND, SimEvent::Boot(count / 4));
        self.advance(SECOND);
        self.network.partitions.split(count, |index| index.is_multiple_of(3));
        self.counters.count("partitions");
        for stack_index in UPDATED_COUNT..(2 * UPDATED_COUNT).min(self.workload().stacks.len()) {
            self.change_image(stack_index, true);
        }
        self.advance(20 * SECOND);
        self.heal_partitions();
        self.advance(SECOND);
    }

    /// Lets the machines join again whose introducer was no member yet.
    fn join_remaining(&mut self) {
        let remaining = self.machines.iter().filter(|machine| !machine.is_member());
        let remaining: Vec<usize> = remaining.map(|machine| machine.index).collect();
        for index in remaining {
            self.join(index, 0);
            self.advance(INTERVAL);
        }
        self.advance(20 * SECOND);
        if self.machines.iter().any(|machine| !machine.is_member()) {
            self.fail("some machines could not join".to_owned());
        }
    }

    fn report_time(&self, event: &str) {
        use std::io::Write as _;
        let seconds = self.queue.now / SECOND;
        let line = format!("{seconds:>6} virtual seconds: {event}\n");
        std::io::stderr().write_all(line.as_bytes()).unwrap();
    }
}
