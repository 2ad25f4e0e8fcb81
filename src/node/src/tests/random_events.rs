//! Random sequences of events and requests, after which the node converges to the desired state.

use proptest::{prelude::*, test_runner::TestRunner};
use serde_json::json;

use super::{config_for_scenarios, harness::Harness};
use crate::{Event, ServiceVerb};

/// A random event of a scenario.
#[derive(Clone, Debug)]
enum RandomEvent {
    Up { version: u8, replicas: u32 },
    Create { version: u8, replicas: u32 },
    Verb(&'static [&'static str], ServiceVerb),
    DownService(&'static str),
    RunOneOff(bool),
    MigrationSucceeds(bool),
    HangStops,
    FinishStops,
    ReplayEvent(u8),
    ReplayListing,
    Exit(u8, i64),
    RemoveExternally(u8),
    SetHealthy(bool),
    RestartDaemon,
    KillDaemonAt(usize, bool),
    LoseRuntime,
    RestoreRuntime,
    Advance(u64),
}

fn random_event() -> impl Strategy<Value = RandomEvent> {
    use RandomEvent as E;
    prop_oneof![
        4 => (0..3_u8, 0..4_u32).prop_map(|(version, replicas)| E::Up { version, replicas }),
        1 => (0..3_u8, 0..4_u32).prop_map(|(version, replicas)| E::Create { version, replicas }),
        4 => (services(), verb()).prop_map(|(services, verb)| E::Verb(services, verb)),
        1 => prop_oneof![Just("db"), Just("web"), Just("migrate")].prop_map(E::DownService),
        1 => any::<bool>().prop_map(E::RunOneOff),
        1 => any::<bool>().prop_map(E::MigrationSucceeds),
        1 => Just(E::HangStops),
        1 => Just(E::FinishStops),
        1 => any::<u8>().prop_map(E::ReplayEvent),
        1 => Just(E::ReplayListing),
        3 => (any::<u8>(), 0..3_i64).prop_map(|(choice, code)| E::Exit(choice, code)),
        2 => any::<u8>().prop_map(E::RemoveExternally),
        2 => any::<bool>().prop_map(E::SetHealthy),
        2 => Just(E::RestartDaemon),
        2 => (0..20_usize, any::<bool>()).prop_map(|(effects, is_carried_out)| E::KillDaemonAt(effects, is_carried_out)),
        1 => Just(E::LoseRuntime),
        1 => Just(E::RestoreRuntime),
        5 => (1..20_000_u64).prop_map(E::Advance),
    ]
}

fn services() -> impl Strategy<Value = &'static [&'static str]> {
    prop_oneof![2 => Just(&["web"][..]), 1 => Just(&["db"][..]), 1 => Just(&[][..])]
}

fn verb() -> impl Strategy<Value = ServiceVerb> {
    prop_oneof![
        Just(ServiceVerb::Stop(None)),
        Just(ServiceVerb::Start),
        any::<bool>().prop_map(|no_deps| ServiceVerb::Restart { grace: None, no_deps }),
        Just(ServiceVerb::Kill("SIGKILL".to_owned())),
        any::<bool>().prop_map(|force| ServiceVerb::Remove { force, volumes: false }),
        (0..4_u32)
            .prop_map(|replicas| ServiceVerb::Scale([("web".parse().unwrap(), replicas)].into())),
    ]
}

/// A database, a migration that must complete, and replicas that depend on both.
fn shop_of(version: u8, replicas: u32) -> serde_json::Value {
    let check = json!({"test": ["CMD", "ok"], "interval": "1s", "retries": 2});
    let dependency =
        |condition: &str| json!({"condition": condition, "restart": true, "required": true});
    json!({
        "db": {"image": format!("db:{}", version / 2), "restart": "always"},
        "migrate": {
            "image": format!("migrate:{version}"), "restart": "on-failure",
            "depends_on": {"db": dependency("service_started")},
        },
        "web": {
            "image": format!("web:{version}"), "scale": replicas, "restart": "always",
            "deploy": {"update_config": {"parallelism": 2}}, "healthcheck": check,
            "depends_on": {
                "db": dependency("service_started"), "migrate": dependency("service_completed_successfully"),
            },
        },
    })
}

fn apply_event(harness: &mut Harness, past_events: &mut Vec<Event>, event: RandomEvent) {
    use RandomEvent as E;
    match event {
        E::Up { version, replicas } => {
            harness.up(shop_of(version, replicas));
        }
        E::Create { version, replicas } => {
            harness.deploy(shop_of(version, replicas), |request| request.no_start = true).unwrap();
        }
        E::Verb(services, verb) => harness.try_apply_verb(services, verb),
        E::DownService(service) => harness.try_down_service(service),
        E::RunOneOff(waits_for_attach) => harness.try_run_one_off("web", waits_for_attach),
        E::MigrationSucceeds(succeeds) => {
            harness.exit_immediately("migrate", i64::from(!succeeds));
        }
        E::HangStops => harness.hang_stops(),
        E::FinishStops => harness.finish_stops(),
        E::ReplayEvent(choice) => {
            if let Some(event) = past_events.get(usize::from(choice) % past_events.len().max(1)) {
                harness.replay(event);
            }
        }
        E::ReplayListing => {
            if let Some(event) = past_events.last() {
                harness.replay(event);
            }
        }
        E::Exit(choice, code) => harness.exit_any(choice, code),
        E::RemoveExternally(choice) => harness.remove_any_externally(choice),
        E::SetHealthy(is_healthy) => harness.set_healthy("web", is_healthy),
        E::RestartDaemon => harness.restart_daemon(),
        E::KillDaemonAt(effects, is_carried_out) => harness.kill_daemon_at(effects, is_carried_out),
        E::LoseRuntime => harness.lose_runtime(),
        E::RestoreRuntime => harness.restore_runtime(),
        E::Advance(millis) => harness.advance(millis),
    }
    past_events.extend(harness.observation_events());
    past_events.push(harness.listing());
}

#[test]
fn the_node_converges_after_any_sequence_of_events() {
    let events = proptest::collection::vec(random_event(), 1..30);
    TestRunner::new(config_for_scenarios(16))
        .run(&events, |events| {
            let mut harness = Harness::new();
            let mut past_events = vec![];
            harness.exit_immediately("migrate", 0);
            for random_event in events {
                apply_event(&mut harness, &mut past_events, random_event);
            }
            harness.set_healthy("web", true);
            harness.exit_immediately("migrate", 0);
            harness.finish_stops();
            harness.restore_runtime();
            harness.up(shop_of(9, 3));
            harness.advance(200_000);
            harness.remove_one_off_containers();
            prop_assert_eq!(
                harness.running(),
                ["shop-db-1", "shop-web-1", "shop-web-2", "shop-web-3"]
            );
            prop_assert_eq!(harness.images("web"), ["web:9", "web:9", "web:9"]);
            prop_assert!(["db", "migrate", "web"].iter().all(|text| harness.is_ready(text)));
            prop_assert!(harness.view().stuck.is_empty());
            prop_assert!(harness.at_most_one_ran_per_name());
            harness.down();
            harness.advance(200_000);
            prop_assert!(harness.runtime_ids().is_empty());
            prop_assert!(harness.view().state.containers().next().is_none());
            Ok(())
        })
        .unwrap();
}
