//! Decodes `deploy`: the number of replicas, their placement, restarts and updates.

use fizz_model::{
    Millis,
    spec::{
        Constraint, DeployMode, DeploySpec, FailureAction, InvalidPlacement, NodeAttribute,
        PlacementSpec, REPLICAS_MAX, RestartCondition, RestartSpec, SpreadLabel, UpdateOrder,
        UpdateSpec,
    },
};

use super::{cursor::Cursor, text};

pub(crate) fn decode(service: &Cursor<'_>) -> DeploySpec {
    let order = UpdateOrder::StartFirstIfIndependent;
    let cursor = service.key("deploy");
    let update_config = update(&cursor.key("update_config"), true, order);
    // If the user has ruled out two containers at once, a rollback does not run two either.
    let rollback_order =
        if update_config.order == UpdateOrder::StopFirst { UpdateOrder::StopFirst } else { order };
    DeploySpec {
        mode: mode(service, &cursor),
        labels: cursor.key("labels").pairs(),
        placement: placement(&cursor.key("placement")),
        restart: restart(service, &cursor.key("restart_policy")),
        update: update_config,
        rollback: update(&cursor.key("rollback_config"), false, rollback_order),
    }
}

fn mode(service: &Cursor<'_>, cursor: &Cursor<'_>) -> DeployMode {
    let count = |cursor: &Cursor<'_>| cursor.integer::<u32>(0, REPLICAS_MAX.into());
    let scale = count(&service.key("scale"));
    let replicas = count(&cursor.key("replicas"));
    if scale.is_some() && replicas.is_some() && scale != replicas {
        service.key("scale").error("differs from `deploy.replicas`; keep only one");
    }
    let count = scale.or(replicas);
    let modes = [
        ("replicated", DeployMode::Replicated(count.unwrap_or(1))),
        ("global", DeployMode::Global),
        ("replicated-job", DeployMode::ReplicatedJob(count.unwrap_or(1))),
        ("global-job", DeployMode::GlobalJob),
    ];
    let mode = cursor.key("mode").keyword(&modes).unwrap_or(modes[0].1);
    if count.is_some() && matches!(mode, DeployMode::Global | DeployMode::GlobalJob) {
        cursor.key("mode").error("runs one container on each node; remove `replicas` and `scale`");
    }
    mode
}

fn placement(cursor: &Cursor<'_>) -> PlacementSpec {
    let max = cursor.key("max_replicas_per_node").integer(0, u32::MAX.into());
    PlacementSpec {
        constraints: cursor.key("constraints").items().iter().filter_map(constraint).collect(),
        spread: cursor.key("preferences").items().iter().filter_map(spread).collect(),
        per_node_max: max.filter(|n| *n != 0),
    }
}

/// Values that Docker refuses are errors. Values that it accepts although no node can satisfy them are warnings.
fn constraint(cursor: &Cursor<'_>) -> Option<Constraint> {
    let parsed = cursor.text()?.parse();
    let constraint: Constraint =
        parsed.map_err(|error: InvalidPlacement| cursor.error(error.to_string())).ok()?;
    if let NodeAttribute::Unknown(text) = &constraint.attribute {
        let message = InvalidPlacement::Attribute(text.clone());
        cursor.warn(format!("the service can't run on any node: {message}"));
    }
    Some(constraint)
}

/// Docker ignores an invalid label without a message. Fizz ignores it with a warning.
fn spread(preference: &Cursor<'_>) -> Option<SpreadLabel> {
    let cursor = preference.key("spread");
    let parsed = cursor.text().filter(|text| !text.is_empty())?.parse();
    parsed.map_err(|error: InvalidPlacement| cursor.warn(format!("{error}; it is ignored"))).ok()
}

const CONDITIONS: [(&str, RestartCondition); 7] = [
    ("no", RestartCondition::Never),
    ("none", RestartCondition::Never),
    ("on-failure", RestartCondition::OnFailure),
    ("always", RestartCondition::Always),
    ("any", RestartCondition::Always),
    ("unless-stopped", RestartCondition::Always),
    ("", RestartCondition::Unset),
];

/// The restart policy: `deploy.restart_policy` if it is set, else `restart`, as in `docker compose`.
fn restart(service: &Cursor<'_>, policy: &Cursor<'_>) -> RestartSpec {
    let restart = short_restart_policy(&service.key("restart"));
    if !policy.is_set() {
        return restart;
    }
    let duration = |key: &str| policy.key(key).parse("a duration such as `5s`", text::duration);
    let condition = policy.key("condition").keyword(&CONDITIONS);
    RestartSpec {
        condition: condition.unwrap_or(RestartCondition::Always),
        delay: duration("delay"),
        attempts_max: policy.key("max_attempts").integer(0, u32::MAX.into()).filter(|n| *n != 0),
        window: duration("window"),
        unless_stopped: false,
    }
}

/// The restart policy of `restart`, such as `on-failure:3`.
fn short_restart_policy(cursor: &Cursor<'_>) -> RestartSpec {
    let expected = "a restart policy; use `no`, `always`, `unless-stopped`, `on-failure` or \
                `on-failure:TIMES`";
    let spec = cursor.parse(expected, |text| {
        let (name, attempts) = match text.split_once(':') {
            Some(("on-failure", attempts)) => ("on-failure", Some(attempts.parse().ok()?)),
            Some(_) => return None,
            None => (text, None),
        };
        let (_, condition) = CONDITIONS.iter().find(|(known, _)| *known == name)?;
        let attempts_max = attempts.filter(|attempt| *attempt != 0);
        let unless_stopped = name == "unless-stopped";
        Some(RestartSpec {
            condition: *condition,
            attempts_max,
            unless_stopped,
            ..RestartSpec::default()
        })
    });
    spec.unwrap_or_default()
}

/// Decodes `update_config` or `rollback_config`. A failed rollback cannot be rolled back.
fn update(cursor: &Cursor<'_>, can_roll_back: bool, order: UpdateOrder) -> UpdateSpec {
    let defaults = UpdateSpec { order, ..UpdateSpec::default() };
    let duration = |key: &str| cursor.key(key).parse("a duration such as `10s`", text::duration);
    let actions = [
        ("pause", FailureAction::Pause),
        ("continue", FailureAction::Continue),
        ("rollback", FailureAction::Rollback),
    ];
    let actions = if can_roll_back { &actions[..] } else { &actions[..2] };
    let orders = [("stop-first", UpdateOrder::StopFirst), ("start-first", UpdateOrder::StartFirst)];
    UpdateSpec {
        parallelism: cursor
            .key("parallelism")
            .integer(0, u32::MAX.into())
            .unwrap_or(defaults.parallelism),
        delay: duration("delay").unwrap_or(defaults.delay),
        failure_action: cursor
            .key("failure_action")
            .keyword(actions)
            .unwrap_or(defaults.failure_action),
        monitor: duration("monitor").filter(|time| *time != Millis(0)).unwrap_or(defaults.monitor),
        failure_ratio_max_ppm: ratio_ppm(&cursor.key("max_failure_ratio")),
        order: cursor.key("order").keyword(&orders).unwrap_or(defaults.order),
    }
}

const PPM_MAX: u64 = 1_000_000;

/// A ratio from 0 to 1, in parts per million.
fn ratio_ppm(cursor: &Cursor<'_>) -> u32 {
    cursor.parse("a ratio from 0 to 1", parse_ppm).unwrap_or(0)
}

fn parse_ppm(text: &str) -> Option<u32> {
    let ppm = text::fixed(text, 6).filter(|number| *number <= PPM_MAX)?;
    u32::try_from(ppm).ok()
}
