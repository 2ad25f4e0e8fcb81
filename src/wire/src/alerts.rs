//! The status of the cluster, its alerts, silences, and the channels that receive notifications.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{SecretValue, text_enum::text_enum};

text_enum! {
    /// The kind of an alert.
    pub enum AlertKind {
        /// A node is dead.
        NodeDown = "node_down",
        /// A node's container runtime does not respond.
        RuntimeDown = "runtime_down",
        /// A disk of a node is full, nearly full or read-only.
        DiskFull = "disk_full",
        /// A node's clock differs from those of the other nodes.
        ClockWrong = "clock_wrong",
        /// A node has no key for the cluster's locked secrets.
        SecretsLocked = "secrets_locked",
        /// A node can't record history, or has set a damaged history aside.
        HistoryFailing = "history_failing",
        /// A service has no working replica.
        ServiceDown = "service_down",
        /// Some replicas of a service are failing or lost.
        ServiceDegraded = "service_degraded",
        /// A container has just been restarted, or a service keeps failing and recovering.
        ServiceRestarting = "service_restarting",
        /// A service will not become ready without help, or a replica has been starting for ten minutes.
        ServiceStuck = "service_stuck",
        /// A rollout failed, and was paused or rolled back.
        RolloutFailed = "rollout_failed",
        /// A job, or the last run of a scheduled job, failed.
        JobFailed = "job_failed",
        /// Data is lost, or is on a dead node.
        DataLost = "data_lost",
        /// A backup failed or is overdue.
        BackupFailed = "backup_failed",
        /// The standby copies of a volume are missing or out of date.
        StandbyStale = "standby_stale",
        /// A certificate can't be obtained or renewed.
        CertificateFailing = "certificate_failing",
        /// A cluster upgrade failed.
        UpgradeFailed = "upgrade_failed",
        /// A notification channel does not accept messages.
        ChannelFailing = "channel_failing",
        /// The link to a neighbour is down, or its invitation was used twice.
        LinkDown = "link_down",
        /// No cluster has a healthy replica of an imported service.
        ImportDown = "import_down",
        /// A notice: services continue with a standby copy, which lacks their last writes.
        WritesLost = "writes_lost",
        /// A notice: a service has started without data that it used before.
        StartedEmpty = "started_empty",
        /// No replica of a service passes its primary check, or several do.
        NoPrimary = "no_primary",
        /// A replica accepts no connections on a port that is routed, exported or published.
        PortClosed = "port_closed",
        /// Half of a route's requests fail, or its login service is gone.
        RouteFailing = "route_failing",
        /// A notice: the kernel has killed processes of a service for lack of memory.
        OutOfMemory = "out_of_memory",
        /// The containers that are left on a draining node can't leave it.
        DrainBlocked = "drain_blocked",
        /// A node does not listen on an address of its configuration.
        ListenerFailed = "listener_failed",
        /// All replicas of a service run on one node, although another node could run some; or members of a group share a
        /// node or a zone.
        ReplicasOnOneNode = "replicas_on_one_node",
        /// A background task of a node's daemon has ended or hangs.
        TaskFailed = "task_failed",
        /// A floating address has no working holder, or a node can't hold it.
        AddressFailing = "address_failing",
        /// The records of a DNS zone can't be updated, or a host has records that Fizz did not create.
        DnsFailing = "dns_failing",
        /// A rolling reboot has stopped at a failure.
        RebootFailed = "reboot_failed",
        /// The source of a project can't be deployed, or waits for approval.
        SourceFailing = "source_failing",
        /// A followed image has a newer version that is not deployed, or its registry can't be asked.
        ImageOutdated = "image_outdated",
        /// A notice: the restore of a backup failed.
        RestoreFailed = "restore_failed",
        /// A notice: a backup repository is damaged, or has lost data and was repaired.
        RepositoryDamaged = "repository_damaged",
        /// A notice: a `pre_stop` hook failed or timed out, and its container was stopped anyway.
        HookFailed = "hook_failed",
        /// A check of `fizz doctor` fails, and no other kind of alert reports that; or the monitor of a service fails.
        CheckFailed = "check_failed",
    }
    /// The kinds of alert that are newer than release 0.6.
    added enum AddedAlertKind {
        /// A notice: a migration failed in a rollback, and the services were restored anyway.
        MigrationFailed = "migration_failed",
        /// A replica runs another image than the one that its service is pinned to.
        ImageMismatch = "image_mismatch",
        /// A service keeps crashing, and began to within ten minutes after the rollout of its version.
        VersionCrashing = "version_crashing",
        /// A project runs a version of a recipe that has a known fault.
        RecipeOutdated = "recipe_outdated",
        /// An access token expires within a week, or has expired within the last week.
        TokenExpiring = "token_expiring",
        /// The disk of a node's data directory has not finished a write for ten seconds.
        DiskStalled = "disk_stalled",
        /// A node answers probes, but has lacked changes of another node for a minute.
        NodeBehind = "node_behind",
        /// A node runs a release that the other nodes no longer work with.
        NodeTooOld = "node_too_old",
        /// A notice: the container engine has created a container with a warning, as when it ignores a limit.
        EngineWarning = "engine_warning",
        /// A replica looks for its peers by multicast or broadcast, which the mesh does not carry.
        MulticastLost = "multicast_lost",
    }
}

text_enum! {
    /// How urgent an alert is.
    pub enum AlertSeverity {
        /// Something needs attention.
        Warning = "warning",
        /// Something is down, or data is at risk.
        Critical = "critical",
    }
}

/// A problem of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Alert {
    /// Identifies the problem on all nodes for as long as it lasts, even if its kind changes.
    pub id: String,
    /// Its kind.
    pub kind: AlertKind,
    /// Its severity.
    pub severity: AlertSeverity,
    /// What it is about: `PROJECT/SERVICE`, `node:NAME`, `volume:NAME`, `certificate:HOST`, `channel:NAME`,
    /// `neighbour:NAME`, `address:ADDRESS`, `dns:ZONE`, `source:PROJECT`, `image:PROJECT/SERVICE`, `recipe:PROJECT`
    /// or `token:NAME`.
    pub subject: String,
    /// The project that it belongs to, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// The problem, in a few words.
    pub title: String,
    /// Its cause.
    pub cause: String,
    /// What to do about it.
    pub hint: String,
    /// When the responding node first noticed it.
    pub since_ms: u64,
    /// Whether it has lasted long enough for a notification.
    pub firing: bool,
    /// The end of the silence that holds back its notifications, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silenced_until_ms: Option<u64>,
}

text_enum! {
    /// The state of a subject.
    pub enum SubjectState {
        #![non_exhaustive]
        /// There is evidence that it works.
        Ok = "ok",
        /// It is being started, updated, moved, drained or stopped.
        Changing = "changing",
        /// A person has stopped it.
        Stopped = "stopped",
        /// It has an alert.
        Problem = "problem",
    }
}

text_enum! {
    /// The kind of a subject.
    pub enum SubjectKind {
        #![non_exhaustive]
        /// A node.
        Node = "node",
        /// A service, with its routes and ports.
        Service = "service",
        /// An imported service.
        Import = "import",
        /// A volume or a path with data.
        Volume = "volume",
        /// A certificate.
        Certificate = "certificate",
        /// A notification channel.
        Channel = "channel",
        /// The link to another cluster.
        Neighbour = "neighbour",
        /// Whether a service survives the loss of a node. It is listed only while it is not ok.
        Redundancy = "redundancy",
        /// A floating address.
        Address = "address",
        /// A DNS zone with a provider.
        Dns = "dns",
        /// The source of a project.
        Source = "source",
        /// An image that services follow.
        Image = "image",
    }
}

/// Something that should exist, with its state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Subject {
    /// Its name, as in the `subject` of alerts.
    pub name: String,
    /// Its kind.
    pub kind: SubjectKind,
    /// The project that it belongs to, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// Its state.
    pub state: SubjectState,
    /// What is happening to it, or the title of its most urgent problem. Empty if it is ok.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub summary: String,
}

/// How many changing subjects the headline names.
const HEADLINE_NAMES_MAX: usize = 3;

/// Whether everything in the cluster is all right.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Status {
    /// The number of nodes.
    pub nodes: u32,
    /// The number of nodes that are not dead.
    pub nodes_up: u32,
    /// The number of services.
    pub services: u32,
    /// The number of services whose state is `ok`.
    pub services_ready: u32,
    /// The problems, the most urgent first.
    pub problems: Vec<Alert>,
    /// The nodes whose own problems are unknown, as they did not respond.
    pub warnings: Vec<String>,
    /// The verdict, as a sentence without its full stop.
    #[serde(default)]
    pub headline: String,
    /// All nodes, services, imports, floating addresses and DNS zones, and whatever else has a problem.
    #[serde(default)]
    pub subjects: Vec<Subject>,
}

impl Status {
    /// The subjects in a state.
    pub fn subjects_in(&self, state: SubjectState) -> impl Iterator<Item = &Subject> {
        self.subjects.iter().filter(move |subject| subject.state == state)
    }

    /// The headline for its problems, subjects and warnings.
    #[must_use]
    pub fn verdict(&self) -> String {
        let mut names: Vec<String> = self
            .subjects_in(SubjectState::Changing)
            .map(|it| it.name.replacen(':', " ", 1))
            .collect();
        if names.len() > HEADLINE_NAMES_MAX {
            let others = names.drain(HEADLINE_NAMES_MAX - 1..).count();
            names.push(format!("{others} more"));
        }
        match (self.problems.len(), names.as_slice()) {
            (0, []) if self.warnings.is_empty() => "Everything is all right".to_owned(),
            (0, []) => "No problems were found, but the status is incomplete".to_owned(),
            (0, [name]) => format!("{name} is changing"),
            (0, [names @ .., last]) => format!("{} and {last} are changing", names.join(", ")),
            (1, _) => "1 problem".to_owned(),
            (count, _) => format!("{count} problems"),
        }
    }
}

/// A period in which no notifications are sent about a subject.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Silence {
    /// The subject of alerts, a project, or `*` for everything.
    pub subject: String,
    /// When it ends.
    pub expires_ms: u64,
    /// The user's note.
    pub comment: String,
}

/// A request for a silence. It replaces an earlier one with the same subject.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateSilence {
    /// The subject of alerts, a project, or `*` for everything.
    pub subject: String,
    /// How long it lasts; at most 30 days.
    pub ttl_ms: u64,
    /// A note for other users.
    #[serde(default)]
    pub comment: String,
}

/// A request to acknowledge notices.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Acknowledge {
    /// The id or the subject of notices, a project, or `*` for all.
    pub subject: String,
}

text_enum! {
    /// The type of a notification channel.
    pub enum ChannelKind {
        /// An incoming webhook of Slack.
        Slack = "slack",
        /// A webhook of Discord.
        Discord = "discord",
        /// The `sendMessage` method of a Telegram bot.
        Telegram = "telegram",
        /// A topic of ntfy.
        Ntfy = "ntfy",
        /// Email addresses, reached through an SMTP server.
        Email = "email",
        /// Any URL, which receives signed JSON.
        Webhook = "webhook",
        /// A URL that is requested every minute while the cluster runs.
        Heartbeat = "heartbeat",
    }
}

/// A destination of notifications, without its URL.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Channel {
    /// Its name.
    pub name: String,
    /// Its type.
    pub kind: ChannelKind,
    /// The host of its URL.
    pub host: String,
    /// When it was added.
    pub created_ms: u64,
    /// When it last accepted a message. Heartbeats are recorded every five minutes.
    pub last_delivery_ms: Option<u64>,
    /// Why the last attempt failed, if it did.
    pub failure: Option<String>,
}

/// A request to add a channel.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddChannel {
    /// Its name.
    pub name: String,
    /// Its type.
    pub kind: ChannelKind,
    /// Its URL. It is stored as a secret, and can't be read again.
    #[schema(value_type = String)]
    pub url: SecretValue,
}

/// The response to the addition of a channel.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct NewChannel {
    /// For a `webhook`: the secret that verifies its messages. It is shown only once.
    pub signing_secret: Option<String>,
}

/// A message to a channel.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Notification {
    /// The cluster's name.
    pub cluster: String,
    /// The name of the node that sent it.
    pub node: String,
    /// The problems that are new, have become worse, or still exist after four hours.
    pub firing: Vec<Alert>,
    /// The problems that are gone. They have no project, cause or hint.
    pub resolved: Vec<Alert>,
}
