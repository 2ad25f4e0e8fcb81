//! The released paths of a node's internals. This list never grows: a new item of an inner crate has no public path.
//!
//! Each name comes from the crate that has the item, or from `fizz_compat` if the inner item has changed since. A hidden name
//! is that of a type in the signature of a released member. Programs can write that name, but the type may change.

#![allow(missing_docs, reason = "the table in the crate's documentation describes these modules")]

pub mod access {
    pub use fizz_cluster::access::{
        Authority, Denied, InvalidToken, RefusedByConsole, ServerName, Target, Validity, authorize,
        check_console, find_grant, find_login, is_login_valid, login_grant, private_key_info,
        valid_logins,
    };
}

pub mod alerts {
    pub use fizz_alerts::{
        Assessment, Condition, Deadlines, Destination, EVERYTHING, Email, MailRoute, Message,
        Outbox, PROXY_LISTENER, PortState, Rejection, Report, Run, Server, Tracker, Transition,
        Undelivered, covers, missing_port, servers, sort_by_urgency,
    };
    #[doc(hidden)]
    pub use fizz_alerts::{MailSecurity, RequestCounts, TakenPort};
    pub use fizz_compat::alerts::{Evidence, assess, conditions, notices};
    pub use fizz_compat::disks::LocalFacts;
}

pub mod api {
    pub use fizz_api::{
        Acme, Alerts, BackupAction, BackupJob, BackupOptions, BackupReply, BinaryInfo, COPIES_PATH,
        Clock, Cluster, DiskSpace, Doctor, EventLog, Federation, Host, HostStatus, Http, Ingress,
        Limits, LockStatus, MemberStream, MeshPeer, Metrics, NewToken, PullTimes, RemoteClient,
        Sealer, Stream, TakenPortsAndNames, TokenStatus, document, get_from_member,
        post_bytes_to_member, request_member, serve_refusal,
    };
    #[doc(hidden)]
    pub use fizz_api::{AddressUse, Delivery};
    pub use fizz_compat::api::{
        DaemonHandle, Deployer, PendingRequest, certificates, serve, serve_metrics,
    };

    pub use crate::client::wire;

    pub mod backend {
        #[doc(hidden)]
        pub use fizz_api::backend::AddressUse;
        pub use fizz_api::backend::{
            Acme, Alerts, BinaryInfo, Clock, Cluster, DiskSpace, Doctor, Federation, Host,
            HostStatus, Http, Ingress, LockStatus, MemberStream, MeshPeer, NewToken, PullTimes,
            Sealer, Stream, TakenPortsAndNames, TokenStatus,
        };
        pub use fizz_compat::api::{DaemonHandle, PendingRequest};
    }

    pub mod events {
        pub use fizz_api::events::{EVENTS_KEPT_MAX, EventLog, EventSubscription, LogEntry};
    }

    pub mod metrics {
        pub use fizz_api::metrics::{BackupSample, Metrics};
    }
}

pub mod certificates {
    pub use fizz_certificates::{
        Bundle, BundleError, challenge_certificate, fallback_certificate, issue,
    };

    pub mod acme {
        pub use fizz_certificates::acme::{
            Account, Challenge, ChallengeDns, ChallengeKind, LETS_ENCRYPT, Order, Propagation,
            Registration, Session,
        };
    }
}

pub mod daemon {
    pub use fizz_compat::daemon::{reset, run};
    pub use fizz_daemon::DaemonError;

    pub mod args {
        pub use fizz_compat::daemon::args::DaemonArgs;
    }

    pub mod clock {
        pub use fizz_daemon::clock::Clock;
    }

    pub mod config {
        pub use fizz_compat::daemon::config::{
            ApiSettings, ClusterSettings, Config, DeviceSettings, HttpSettings, ImageSettings,
            LoggingSettings, MetricsSettings, NetworkSettings, NodeSettings, RuntimeSettings,
            UpgradeSettings,
        };
        pub use fizz_daemon::config::{
            ConfigError, DEFAULT_PATH, DnsOrder, IngressDriver, LogFormat, LogLevel, NetworkDriver,
            RuntimeKind, TlsFiles,
        };
    }

    pub mod doctor {
        pub use fizz_compat::daemon::doctor::{Doctor, examine_without_daemon};
    }

    pub mod host_info {
        pub use fizz_daemon::host_info::{advertised_version, host_name, measure};
    }

    pub mod identity {
        pub use fizz_daemon::identity::{
            Identity, IdentityError, MeshKey, load_or_create_identity, load_or_create_mesh_key,
            load_or_create_node_vault, load_or_create_vault, node_id, remove_mesh_key, write_vault,
        };
    }

    pub mod pull_times {
        pub use fizz_daemon::pull_times::PullTimes;
    }

    pub mod socket {
        pub use fizz_compat::daemon::socket::listen;
        pub use fizz_daemon::socket::{ApiSocket, SocketError};
    }

    pub mod store {
        pub use fizz_daemon::store::{Credentials, Store, StoreError};
    }

    pub mod stream {
        pub use fizz_compat::daemon::stream::{Preamble, Purpose, accept, connect};
        pub use fizz_daemon::stream::{
            AcceptError, Credential, DialError, DialProblem, FRAME_BYTES_MAX, HANDSHAKE_TIMEOUT,
            HANDSHAKES_MAX, MessageError, Peer, PreambleError, Refusal, SecureStream, WIRE_VERSION,
            read_message, reject_as_busy, write_message,
        };
    }

    pub mod tasks {
        pub use fizz_daemon::tasks::{Tasks, blocking};
    }

    pub mod volume_pass {
        pub use fizz_compat::volume_pass::{Sender, receive};
        pub use fizz_daemon::volume_pass::{
            LargeFiles, Pass, PassError, PassKind, Stream, receive as receive_with,
        };
    }
}

pub mod doctor {
    pub use fizz_compat::disks::{Facts, FileSystem, examine};
    #[doc(hidden)]
    pub use fizz_doctor::Failure;
    pub use fizz_doctor::{
        BackupFacts, BlockingChain, BpfFacts, CertificateProblem, Check, ClockFacts, DataFacts,
        DnsFacts, DnsServerStatus, FactResult, FederationFacts, FileServerFacts, Finding,
        ForwardingFacts, HeldCopy, Holder, HttpFacts, IdentityFacts, LinkFacts, LinkProblem,
        LostData, MeshMode, MeshPath, MtuFacts, NetfilterHook as Hook, Peer, PeerReport,
        PortClients, PortFacts, RangeFacts, Resolver, Route, RuntimeFacts, RuntimeProbe, Severity,
        TaskState, VolumeBackupFacts, WireguardFacts, blocking_chains, legacy_blocking_chains,
        restricting_rules,
    };
}

pub mod federation {
    pub use fizz_federation::{
        Action, Budget, Catalogue, Endorsement, Event, Export, Frame, Gateway, GatewayConfig,
        GatewayReport, Hello, INVITATION_LIFETIME, Import, ImportReport, InvalidAddress,
        InvalidInvitation, Invitation, LINK_PORT, LinkAddress, LinkConfig, LinkReport, Message,
        Offer, Open, Opened, PrivateKey, PublicKey, Purpose, Refusal, Replicas, Role, Route,
        SessionId, Side, VERSION, Welcome, is_routable,
    };
}

pub mod gossip {
    pub use fizz_cluster::gossip::{
        AckPayload, AuthorizedSender, BroadcastPayload, BroadcastRange as RelayRange, BucketDigest,
        BucketVersions, Clock, ClusterHash, ClusterSecret, Epoch, FAN_OUT, Fetched, JoinRequest,
        JoinResponse, Key, Keyring, PACKET_BYTES_MAX, PacketError, PacketOpener, PacketSealer,
        REDUNDANCY, RejectReason, Role, SEAL_BYTES, SyncRequest, TOKEN_FIELDS_BYTES, Token,
        TokenFields, Welcome, broadcast_targets as relay_targets, fragment, psk_for,
    };
    pub use fizz_compat::gossip::{Gossip, Input, Output, Packet, SyncResponse, SyncStep};
}

pub mod health {
    pub use fizz_node::health::{HealthCheck, HealthChecker as Monitor, Purpose, Verdict};
}

pub mod history {
    pub use fizz_history::{
        COPIES_BYTES_MAX, CopyCursor, Error, History, Kind, LOG_BYTES_MAX, Page, SAMPLE_INTERVAL,
        SIZE_MIN, Sample, SavedLine, SavedLog, Selection, Steps, UsageSubject, is_recorded,
        merge_usage,
    };
}

pub mod network {
    pub use fizz_compat::network::VethPair;
    #[doc(hidden)]
    pub use fizz_network::Routing;
    pub use fizz_network::{Gateway, Namespace, NetworkError};

    pub mod dns {
        pub use fizz_compat::network::dns::{Server, ZoneHandle};
        pub use fizz_network::dns::{
            Config, DnsError, LISTEN_PORT, LoopingResolvers, PORT, Sockets, check_server,
            is_responsive, read_resolvers,
        };
    }

    pub mod echo {
        pub use fizz_network::echo::{path_mtu, send_echo_request};
    }

    pub mod file_server {
        pub use fizz_network::file_server::{ProbeError, probe};
    }

    pub mod firewall {
        #[doc(hidden)]
        pub use fizz_network::firewall::Table;
        pub use fizz_network::firewall::{
            FirewallError, Forwarding, ForwardingError, ImportRule, RELAY_ADDRESS, Rules,
            accept_in_host_firewalls, apply, generation, iptables_rules, legacy_rules, remove,
            remove_from_host_firewalls, ruleset, table_exists,
        };
    }

    pub mod host {
        pub use fizz_network::host::{
            AddressChanges, HostLink, HostRoute, all_addresses, all_links, enable_forwarding,
            enable_ipv6, enable_ping, enable_route_localnet, external_addresses,
            ignore_router_advertisements, is_runtime_bridge, netns_cookie, outbound_mtu, routes,
        };
    }

    pub mod ingress {
        pub use fizz_network::ingress::{
            AttachPoint, BackendHealth, BackendStats, DesiredIngress, FailedBackend, Ingress,
            IngressError, Role,
        };
    }

    pub mod sockets {
        pub use fizz_compat::network::sockets::serves_over_ipv6;
        pub use fizz_network::sockets::{
            Listener, count_incoming, listeners, reset_leftover_connections,
            serves_over_ipv6 as serves_over_ipv6_with, tcp_listeners,
        };
    }

    pub mod udp_flows {
        pub use fizz_network::udp_flows::end_flows;
    }

    pub mod wireguard {
        pub use fizz_network::wireguard::{
            ApplyResult, DesiredDevice, Device, Driver, PeerStatus, SecretKey, SelectedDevice,
            Userspace, probe, select_device, serve,
        };
    }
}

pub mod node {
    pub use fizz_compat::data_findings::DataReport;
    pub use fizz_compat::node::{
        Effect, Event, Node, NodeInventory, RecordRequest, Request, Response,
    };
    pub use fizz_compat::stored_texts::{NO_RUNTIME, OUT_OF_MEMORY, ROLLOUT_ABORTED};
    pub use fizz_node::BaseView as NodeView;
    pub use fizz_node::{
        Activity, AdmitNodeRequest, AnonymousMounts, ApiEvent, BackupSource, BaseLaunch as Launch,
        CERTIFICATES, CLUSTER_IMAGES, CertificateRequest, CertificateSource, ChannelAction,
        ChannelRequest, CheckResult, ClusterConfig, ClusterView, ConfiguredBackup, DataChange,
        DataEffect, DataLocation, DataSurvey, DeployRequest, DeploymentPlan, DownRequest,
        EXTERNAL_SECRETS, EventSubject, Failure, FederationRequest, FederationSnapshot, Fetch,
        FieldError, GatewayStatus, GroupStatus, GroupWait, HTTP_ROUTES, HealthCheckResult,
        HttpsHost, IngressHealth, Issuer, KeptSnapshot, KeyRotation, LastContact, LinkState,
        LockRequest, MemberStatus, MeshConfig, MigrateToMeshRequest as MigrateToOverlayRequest,
        NOTIFICATIONS, NodeBoundService, Now, ORDER_TIME_MAX, Observation, OrderError,
        ParsedCompose, PlacementExplanation, Placements, PlannedAction, PlannedService,
        ROUTE_FILTERS, Refusal, RemovedImages, ReplaceReason, RequestId, RollbackRequest,
        RolledBack, RolloutVerb, RotateSecretRequest, RunRequest, RuntimeStatus, ServiceVerb,
        SetSecretsKey, SharedFate, Traffic, Underlay, UpgradeBlocker, UpgradeReadiness,
        UpgradeRequest, UpgradeStart, UpgradeStep, UpgradeVerb, VolumeAction, VolumeRequest,
        VolumeTask, check_new_neighbour, copied_data_name, copies_name, deployments_for_rotation,
        describe_data, describe_loss, describe_outdated_copy, explain_loss, external_secrets,
        images_to_replicate, is_cluster_key_replicated, last_version_with_data, leftover_data_name,
        pin_secret_versions, planned_upgrade, retained_images, retained_templates, rollback_target,
        route_conflicts, secret_of_container, services_using_secret, snapshots_of_version,
        standby_copy_warning, ways_out_of_loss,
    };
    #[doc(hidden)]
    pub use fizz_node::{GroupVolume, RuntimeRequest, Spreading};

    pub use crate::health;

    #[doc(hidden)]
    pub mod dns {
        pub use fizz_node::dns::{DnsRequest, DnsZone};
    }

    #[doc(hidden)]
    pub mod floating {
        pub use fizz_node::floating::Floating;
    }

    #[doc(hidden)]
    pub mod reboot {
        pub use fizz_node::reboot::{RebootRequest, RebootState};
    }

    #[doc(hidden)]
    pub mod sources {
        pub use fizz_node::sources::{
            FollowedImage, ImageComparison, Source, SourceRequest, VersionResult,
        };
    }
}

pub mod proxy {
    pub use fizz_compat::proxy::{Route, Routes, Supervisor};
    pub use fizz_proxy::{
        Applied, Backend, Certificate, Certificates, Client, DURATION_BOUNDS_MS, Listen, LogEntry,
        RouteStats, Scheme, Stats, WithoutBackend, check_certificate, control_socket, serve,
    };
}

pub mod reconcile {
    pub use fizz_compat::reconcile::{Project, ServiceView, plan};
    pub use fizz_reconcile::{
        Assignment, ContainerView, JobRuns, Plan, RolloutOutcome, SharedNamespaces, SingletonGate,
        StartReason, Step, TemplateVersion, Unplaced, begin_rollout, dependencies_of, is_finished,
        job_runs, joins_external_namespace, roll_back, runs_or_will_run, services_needed_to_plan,
        shared_namespace_services,
    };
}

pub mod registry {
    #[doc(hidden)]
    pub use fizz_registry::HeldArtifact;
    pub use fizz_registry::{
        CLUSTER_IMAGE_PREFIX, Collected, Digest, ImageName, NodeImages, PeerStream, Peers,
        Registry, RegistryError, Store, StoredImage, Stream, Transferred, engine_name,
    };
}

pub mod relay {
    pub use fizz_relay::{
        Connections, LinkActivity, LinkError, Listen, Report, Supervisor, accept_invitation,
        control_socket, serve,
    };
}

pub mod runtime {
    pub use fizz_runtime::{
        AttachRequest, BuildRequest, ComposeChange, ComposeContainer, ComposeMount,
        ComposeMountKind, ContainerStats, ContainerSummary, Containerd, CreateContainer,
        Credentials, Docker, ExecRequest, ExecSession, Flavour, ImageInfo, KeyedLocks, LogLine,
        LogsRequest, MountedFile, NoRuntime, ObservedContainer, ObservedPort, PauseContainer,
        ProcessList, Progress, Reply, ResolvedNetwork, Runtime, RuntimeError, RuntimeEvent,
        RuntimeEventKind, RuntimeId, RuntimeInfo, RuntimeState, Sandbox, SandboxRequest, Session,
        SessionInput, SessionOutput, StreamKind, VolumeInfo, WeakMap, anonymous_mounts, find,
        is_anonymous_volume, is_installed, is_mount_point, memory_bytes, mount_options,
        run_container_subprogram, signal_number,
    };
    #[doc(hidden)]
    pub use fizz_runtime::{
        BuildConfinement, BuildMemory, InspectedContainer, OciHook as Hook,
        RunningContainer as Neighbour,
    };

    pub mod cdi {
        pub use fizz_runtime::cdi::{CdiDirs, CdiSpecs};
    }

    pub mod credential_helper {
        pub use fizz_runtime::credential_helper::{Login, get, list};
    }

    pub mod labels {
        pub use fizz_runtime::labels::{
            COMPOSE_PROJECT, COMPOSE_VOLUME, CONTAINER, DEVICES, NODE, ONE_OFF, PROJECT, RESOURCE,
            REVISION, SANDBOX, SANDBOX_OF, SERVICE, SLOT, SWARM_STACK, VOLUME_ID, project_of,
        };
    }

    pub mod loopback_registry {
        pub use fizz_runtime::loopback_registry::{is_reference, reference, registry};
    }
}

pub mod scheduler {
    pub use fizz_compat::scheduler::NodeDevices;
    #[doc(hidden)]
    pub use fizz_scheduler::BoundData;
    pub use fizz_scheduler::{
        Assignment, Count, Crowding, DeviceClaim, DeviceHolder, DeviceHolderRelation,
        ExistingContainer, HostPort, MountedData, Move, NodeExplanation, NodeInfo, NodeTable,
        PlacedContainer, Placement, PlacementGroup, PlacementReason, PlacementRequest,
        PlacementRules, Rejection, ReplicaBindings, ResourceClaim, RuntimeAvailability,
        STOPPED_KEEP_PRIORITY_MAX, Schedulability, ServiceRelations, Shortage, TakenPortOrName,
        Turn, UnplacedSlot, Usage, addresses_overlap, coordinator, data_mounts, data_paths,
        explain, is_image, is_path, local_image_key, mounted_data, place, placement_order,
        rebalance, score, select_devices,
    };
}

pub mod secrets {
    pub use fizz_cluster::secrets::{
        LockContent, LockKeys, SHARES, Share, ShareError, StoredVault, THRESHOLD, Vault,
        VaultError, Wrapping, WrappingKeys, current_lock, epoch_of, next_lock_id, rewrap,
        secrets_lock_records, text_without_secrets_key, unwrap_secret, wrapping_of,
    };
}

pub mod state {
    pub use fizz_cluster::state::released::{
        Change, ChangedRecord, Collection, DataFinding, RecordKey, Write, decode_write,
        decode_writes, encode_write, encode_write_in,
    };
    pub use fizz_cluster::state::{
        Admission, AlertNews, AppliedStarts, ApplyOutcome, Availability, BUCKETS, BackupRepository,
        BackupStatus, BucketSet, CLOUD_DOTS_MAX, CONSOLE_SERVICE, CertificateId, CertificateInfo,
        CertificateKind, CertificateRecord, ChannelFailure, ChannelRecord, ClusterState,
        CodecError, ConsoleRecord, ContainerRecord, CopyProgress, DATA_RECORDS, DataCondition,
        DataIdentity, DataKey, DataKind, DataLoss, DataRecord, DeliveryKey, DeliveryRecord,
        DeploymentRecord, DesiredState, Digest, Dot, DottedMap, EncodingVersion, FEDERATION,
        Feature, GATEWAYS, GatewayRecord, GrantRecord, HybridClock, INVENTORY_BYTES_MAX,
        ImportEndpoint, Inventory, InvitationRecord, IpAllocation, LinkSide, LoginRecord, LwwMap,
        MeshRecord, MountedSecret, MovePhase, NeighbourRecord, NodeRecord, NodeSettings,
        NodeUpgrade, NodesTooOld, OneOff, OrSet, OrderAttempt, OrderError, OrderFailure,
        OrderProblem, Pairing, PairingKey, PairingRecord, Removal, RevisionKey, RevisionRecord,
        Rollout, Row, SealedSecret, SecretPath, ServiceRecord, Sibling, SilenceRecord, Stage,
        Stamp, StandbyCopy, StandbyRecord, StateUpdate, Template, Term, UnreadableWrites,
        UpgradeRecord, UpgradeStage, VECTOR_BYTES_MAX, VersionVector, VolumeMove, VolumeRecord,
        WRITE_BYTES_MAX, WriterId, bucket_of, decode_dot, decode_inventory, decode_row,
        decode_vector, encode_inventory, encode_rows, encode_vector,
    };
    #[doc(hidden)]
    pub use fizz_cluster::state::{
        BindingKey, BindingRecord, BootstrapRecord, ClaimKey, ClaimRecord, DnsProviderRecord,
        DnsStatusRecord, FailedRolloutRecord, Failures, FloatingRecord, GroupKey, ImageCheckRecord,
        NodeRebootRecord, NoticeRecord, PollRecord, RebootRecord, ReplicaRequests,
        RepositoryRecord, RevertRecord, SnapshotKey, SnapshotRecord, SourceRecord, SourceSecret,
        SourceStatusRecord, StateChanges, TurnKey, TurnRecord,
    };
}

pub mod storage {
    pub use fizz_storage::{
        DISK_TIMEOUT, Digest, Entry, Job, Listing, LockedVolume, Tree, VolumeMetadata, VolumeStore,
        Writers,
    };

    pub mod patch {
        pub use fizz_storage::patch::{BlockDigest, Blocks, LargeFile, OpenFile};
    }

    pub mod probe {
        pub use fizz_compat::data_findings::{probe_path, probe_volume};
    }

    pub mod restic {
        pub use fizz_storage::restic::{
            Credentials, Mark, Pass, Restic, ResticError, Snapshot, Summary, Trigger, Version,
        };
        #[doc(hidden)]
        pub use fizz_storage::restic::{Description, Loss, Survey, Verdict};

        pub mod restored_files {
            pub use fizz_storage::restic::restored_files::{copy_label, missing_capabilities};
        }

        pub mod written_files {
            pub use fizz_storage::restic::written_files::{flush, mark, mark_and_measure, size};
        }
    }

    pub mod rsync {
        pub use fizz_compat::rsync::{Sender, receive};
        pub use fizz_storage::rsync::{
            Outcome, Programs, WriteMode, check_installed, receive as receive_with, remote_shell,
        };
    }
}

pub mod swim {
    pub use fizz_cluster::swim::{
        Config, ConfigError, Incarnation, Input, MemberClaim, MembershipUpdate, Message,
        MessageKind, Output, Swim,
    };
}

pub mod topology {
    pub use fizz_cluster::topology::{
        AddressLayout, AddressPlanError, Backend, BlockClaim, Blocks, CanaryGroup, DeployedRoute,
        Endpoint, FederationView, HostEntries, HttpBackends, ImportRoute, Isolation,
        MAGLEV_TABLE_SIZE, MTU_BYTES_MIN, Mesh, MeshNode, Peer, Pool, PublishedPort, RESOLVER,
        TemplateSpecs, TopologyView, WIREGUARD_BYTES, allocate, assign_blocks, bridged_addresses,
        capacity, deployed_exports, deployed_imports, deployed_routes, gateway, is_behind_nat,
        mesh_nodes, observed_endpoints, peer_relays as relays, port_publisher,
    };
    #[doc(hidden)]
    pub use fizz_cluster::topology::{Primaries, TopologyInputs};

    pub mod zone {
        pub use fizz_cluster::topology::zone::{
            ADDRESSES_MAX, AddressOrder, Addresses, Answer, DOMAIN, Data, DnsName, Host, Import,
            Member, NEGATIVE_TTL_SECONDS, NetworkName, Question, RecordKind, Replica, Resolvers,
            Role, Service, ServicePort, SoaZone, TTL_SECONDS, Zone, ZoneInputs,
        };
    }
}
