//! Fizz is a container orchestrator with no leader. With this library, a program does what the command line does.
//!
//! - [`client`] connects to a daemon, deploys projects, waits for them and takes them down. Its
//!   [`Client`](client::Client) has a method for most operations of the API, and can send any other request.
//! - [`compose`] loads and checks Compose files. It needs no daemon.
//!
//! # Deploy a project
//!
//! This program deploys the Compose project in its working directory, as `fizz up --wait` does:
//!
//! ```no_run
//! use std::collections::BTreeMap;
//!
//! use fizz::client::{
//!     Client, DeployOptions, Error, Project, ProjectOptions, WaitOptions, WaitOutcome,
//!     context::choice::DaemonChoice, deploy, plan, wait,
//! };
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Error> {
//!     let daemon = DaemonChoice::Host("unix:///run/fizz/fizz.sock".to_owned());
//!     let client = Client::new(&daemon, None)?;
//!     let project = Project::load(&ProjectOptions::default(), &[], BTreeMap::new())?;
//!
//!     let planned = plan(&client, &project, &DeployOptions::default()).await?;
//!     if !planned.plan.data.is_empty() {
//!         return Err(Error::Failed("the plan affects data; review it with `fizz up`".into()));
//!     }
//!
//!     let deployed = deploy(&client, planned, &|_image, _progress| {}).await?;
//!     match wait(&client, &deployed, &WaitOptions::default(), |_progress| {}).await? {
//!         WaitOutcome::Ready => Ok(()),
//!         WaitOutcome::Failed { service, reason, .. } => Err(Error::Failed(format!("{service}: {reason}"))),
//!         outcome => Err(Error::Failed(format!("{} is not ready: {outcome:?}", project.name))),
//!     }
//! }
//! ```
//!
//! `src/client/examples/deploy.rs` also prints the plan, warnings and the progress. The API's documents are in
//! [`client::wire`], and the names and specs that `client` and `compose` use are in [`model`].
//!
//! # What is promised
//!
//! Everything that this documentation shows keeps compiling and working in later releases. A method that it hides is not offered,
//! unless release 0.6 already had it. The crates that this one is built from, such as `fizz-client`, promise nothing.
//!
//! # The internals of a node
//!
//! The other modules are the parts of the `fizz` binary, which `docs/ARCHITECTURE.md` describes. You don't need them to use a
//! cluster. They stay as release 0.6 had them, and get no new items.
//!
//! | Part | Modules |
//! |---|---|
//! | Decisions, without input or output | `node`, `scheduler`, `reconcile`, `health`, `alerts`, `doctor` |
//! | What nodes and clusters share | `state`, `gossip`, `swim`, `topology`, `secrets`, `access`, `federation` |
//! | Input and output | `daemon`, `api`, `runtime`, `storage`, `network`, `proxy`, `relay`, `registry`, `certificates`, `history` |
//! | The programs | `entrypoint`, `cli`, `console` |
//!
//! Of these, only `cli` and `console` exist on other systems than Linux.

#[cfg(target_os = "linux")]
pub mod entrypoint;
#[cfg(target_os = "linux")]
mod released;

#[cfg(target_os = "linux")]
pub use released::*;

/// The client of a Fizz daemon: typed requests to its API, and deployments as plain functions.
pub mod client {
    pub use fizz_client::{
        Change, Client, DeployOptions, DownOptions, DownOutcome, DownProgress, Error, Events,
        FailureReason, Frame, HttpResponse, Leftover, LeftoverKind, Lines, LogOptions, Notice,
        Notifier, PlannedDeployment, PlannedDown, Project, ProjectOptions, RequestBody, Route,
        Session, SessionWriter, WaitOptions, WaitOutcome, WaitProgress, deploy::deploy, down::down,
        full_body, plan, plan_down, wait::wait,
    };

    /// Contexts, and the connections that they describe: by a socket, by SSH or by TLS.
    pub mod context {
        /// The addresses at which nodes serve the API by TLS: `node1`, `10.0.0.5:7782`, `fd00::5`.
        pub mod address {
            pub use fizz_client::context::address::NodeAddress;
        }

        /// Which daemon a command connects to: its options decide, then the environment, then the current context.
        pub mod choice {
            pub use fizz_client::context::choice::{
                CONTEXT_VARIABLE, DaemonChoice, DaemonOptions, HOST_VARIABLE, TOKEN_FILE_VARIABLE,
                choose_daemon, tls_nodes,
            };
        }

        /// The cluster that a context is for.
        pub mod cluster {
            pub use fizz_client::context::cluster::ContextCluster;
        }

        /// `contexts.yaml`: the user's contexts, and which of them is the current one.
        pub mod file {
            pub use fizz_client::context::file::{
                Context, Contexts, DEFAULT_CONTEXT, DEFAULT_SOCKET, check_address,
                check_destination, check_name, check_socket,
            };
        }

        /// Connections to a daemon by SSH.
        pub mod forward {
            pub use fizz_client::context::forward::SshEndpoint;
        }

        /// Runs commands on a machine through the user's own `ssh`.
        pub mod shell {
            pub use fizz_client::context::shell::RemoteShell;
        }

        /// Connections to a daemon through the standard input and output of `ssh`, where its socket cannot be
        /// forwarded: `sshd` forbids that, or this machine has no control master.
        pub mod stdio {
            pub use fizz_client::context::stdio::serve;
        }

        /// The file that stores a user's contexts, with a lock for commands that change it at the same time.
        pub mod store {
            pub use fizz_client::context::store::ContextStore;
        }

        /// Connections to a daemon on another machine by TLS, with an access token.
        pub mod tls {
            pub use fizz_client::context::tls::read_access_token;
        }
    }

    /// Plans and deploys a project.
    pub mod deploy {
        pub use fizz_client::deploy::{
            DeployOptions, PlannedDeployment, deploy, forget_images, plan, plan_with_files,
            prepare, relative_to_client, submit,
        };
    }

    /// The errors of the client, and their messages.
    pub mod error {
        pub use fizz_client::error::{Error, problem_lines, problem_text};
    }

    /// Pulls, builds, shares and pins the images of services.
    pub mod images {
        /// Builds the images of services.
        pub mod build {
            pub use fizz_client::images::build::build_all;
        }

        /// The context of a build as a tar stream.
        pub mod build_context {
            pub use fizz_client::images::build_context::{ChunkWriter, append_owned, tar_stream};
        }

        /// Converts `build:` of a service to a request for the daemon.
        pub mod build_request {
            pub use fizz_client::images::build_request::{BuildFlags, tags};
        }

        /// The user's registry credentials, from the configuration files and credential helpers of Docker and
        /// Podman.
        pub mod credentials {
            pub use fizz_client::images::credentials::collect;
        }

        /// The progress of pulls, pushes and builds, which a caller may show.
        pub mod event {
            pub use fizz_client::images::event::{Direction, ImageEvent, OnImageEvent};
        }

        /// Uploads archives of images to the cluster's own image store: from a file, or from a program that writes
        /// one.
        pub mod image_archive {
            pub use fizz_client::images::image_archive::{upload, upload_saved};
        }

        /// The cluster's own image store, as a deployment uses it: which of its images a service gets, and how
        /// built images get there.
        pub mod image_catalog {
            pub use fizz_client::images::image_catalog::{ImageCatalog, is_shared, share};
        }

        /// Image transfers: the daemon pulls, pushes or shares an image, and reports the progress.
        pub mod image_transfer {
            pub use fizz_client::images::image_transfer::ImageTransfers;
        }

        /// Prepares the images of a deployment: an image is pulled or built, unless the node has it.
        pub mod pull {
            pub use fizz_client::images::pull::{
                ImageAction, ImageOptions, ImageOrigin, ImagePuller, ImageSources, credentials_for,
                find_images, prepare, select_action,
            };
        }
    }

    /// A project that is loaded from its Compose files, or only its name.
    pub mod project {
        #[doc(hidden)]
        pub use fizz_client::project::{Export, MountRules, MountedFiles};
        pub use fizz_client::project::{
            LocalFiles, Outline, Project, ProjectOptions, load_request, name, no_such_service,
            working_dir,
        };
    }

    /// The clock of the client, and durations in messages.
    pub mod time {
        pub use fizz_client::time::{human_duration, now};
    }

    /// Reads tokens and secrets from files and from standard input.
    pub mod token_file {
        pub use fizz_client::token_file::{
            read_credential, read_credential_file, read_token, read_token_file,
        };
    }

    /// The wire types: documents that the API and its clients exchange as JSON.
    pub mod wire {
        pub use fizz_compat::wire::{Access, ApproveLogin, CreateGrant, Grant, Revision, Rollback};
        pub use fizz_wire::{
            AcceptInvitation, Accepted, AccessRole, AcmeAccount, AddCertificate, AddChannel,
            AddressState, Admission, AdoptVolume, Alert, AlertKind, AlertSeverity, AuditEntry,
            AuditPage, Availability, BACKUP_VERSION, Backup, BackupError, Build, BypassedRule,
            Caller, CallerKind, Certificate, CertificateKind, CertificateState, ChangeKind,
            Channel, ChannelKind, Check, CheckName, CheckState, Cluster, ClusterImage,
            ClusterImageName, ComposeContainer, Console, Container, ContainerAction, ContainerExit,
            ContainerState, CreateInvitation, CreateSecret, CreateSilence, CreateToken, Created,
            Cron, Data, DataChange, DataEffect, DataKind, DataState, Deploy, Deployed, Deployment,
            DnsTargets, DnsZoneState, DropReason, DurationBucket, Ended, Event, EventKind,
            EventPage, Examination, Examiner, Exec, Expiry, Explanation, ExportedService,
            FailedChange, Federation, FieldChange, Finding, Founded, Gateway, GatewayLink,
            GiveShare, HealthOutcome, HealthResult, HttpListener, HttpListenerState, HttpLogEntry,
            HttpProxy, HttpRequest, HttpRoute, HttpScheme, HttpTraffic, Image, ImageFreshness,
            ImportPlan, ImportedService, IngressCarrier, IngressPort, IngressReplica,
            IngressReplicaState, Join, Joined, JsonText, Labels, LayerState, Leave, Link, LinkRole,
            LinkState, LockSecrets, LockShares, LogLine, LogStream, LostCopy, MakeBackup,
            MeshDriver, Migrate, Move, MoveState, MoveVolume, MovedService, NameAnswer,
            NameOutcome, NameRecord, Neighbour, NewChannel, NewGrant, NewInvitation, NewToken,
            Node, NodeAvailability, NodeIngress, NodeMesh, NodeState, NodeUpgradeState,
            NodeVerdict, Notification, OfferedService, Operation, OperationKind, OrderProblem,
            PathMatch, PeerCheck, PeerCheckQuery, Plan, PlanError, PlannedAction, Port, Problem,
            ProblemKind, Program, Progress, ProjectAccess, ProjectAction, ProjectRight, Protocol,
            PrunedImages, PublishConsole, Pull, Push, Rebalance, RebootStage, RebootState,
            RecordType, RegistryCredentials, RelayedConnections, RemoveDeployment, RemoveNode,
            RemovedImages, ReplaceCause, ReplaceReason, ReplicaPlace, ReplicaRole, ResetVolume,
            ResourceKind, RestoreComposeContainer, RevisionChange, Rollback as RollbackOptions,
            RolledBack, RolloutAction, RolloutStage, RolloutVerb, RotateSecret, Rotated, RouteTls,
            RunOneOff, SavedCertificate, SavedChannel, SavedData, SavedDataKind, SavedGrant,
            SavedNode, SavedProject, SavedRepository, SavedRevision, SavedSecret, SavedService,
            SavedTemplate, Secret, SecretRotated, SecretValue, SecretsLock, Service, ServiceAction,
            ServiceHealth, ServiceIntent, ServiceMode, ServiceNode, ServicePlan, ServiceVerb,
            SetAcmeAccount, ShareImage, Silence, SnapshotMark, SourceState, SourceVerb, Standby,
            StartUpgrade, Stats, Status, SubjectKind, SubjectState, TiedService, Token, TokenState,
            Top, Upgrade, UpgradeAction, UpgradeNode, UpgradeState, UpgradeVerb, Usage,
            UsageHistory, UsagePoint, UsageSeries, Version, VersionResult, Volume, VolumeBackedUp,
            VolumeBackupChecked, VolumeBackupRequest, VolumeLocation, VolumeMove, VolumeProtection,
            VolumeRestored, VolumeSnapshot, anonymous_mounts, is_anonymous_volume,
        };
        #[doc(hidden)]
        pub use fizz_wire::{
            ActionPlan, GroupProtection, Located, PlannedDnsRecord, SavedAddress, SavedSources,
            SetDnsProvider, Subject, VolumeBackupRemoved,
        };

        /// The frames of an upgraded connection (`Upgrade: fizz-session`), for exec and attach.
        pub mod frame {
            pub use fizz_wire::frame::{
                BYTES_MAX, DETACH, ERROR, EXIT, PROTOCOL, RESIZE, STDERR, STDIN, STDIN_END, STDOUT,
            };
        }

        /// The API's own HTTP headers.
        pub mod header {
            pub use fizz_wire::header::{AFTER, CONSOLE, CREDENTIALS, PROJECTS, WARNING};
        }
    }
}

/// Compose files: loads a project from text into a canonical model, or reports all its problems.
pub mod compose {
    pub use fizz_compose::{
        LoadOptions, LoadRequest, LoadedProject, check, check_confinement, check_scaled,
        is_proxy_image, load, load_to_check, remove_derived_filters, remove_derived_routes,
    };

    /// Checks that a canonical model stays inside its project: it must give no access to the cluster's machines or
    /// to other projects.
    pub mod confinement {
        pub use fizz_compose::confinement::{
            ResourceOwners, check_confinement, check_images, check_processes, check_shared,
        };
    }

    /// Checks the consistency of a project: references must resolve, settings must not exclude each other, and
    /// dependencies must have no cycles.
    pub mod consistency {
        pub use fizz_compose::consistency::check;
    }

    /// Decodes a canonical tree into typed specs.
    pub mod decode {
        pub use fizz_compose::decode::{
            CONTENT_BYTES_MAX, SECRET_VERSION, inline_config_contents, inline_seccomp_profiles,
            project, secret_values, stored_project,
        };
    }

    /// The differences between two definitions of a service (its JSON in `fizz config`), and whether its containers
    /// must be replaced because of them.
    pub mod diff {
        pub use fizz_compose::diff::{Change, DefinitionHasher, changes, template_hash};
    }

    /// Parses `.env` files and files under `env_file`: variables, quotes, escapes and interpolation.
    pub mod dotenv {
        pub use fizz_compose::dotenv::{LookupFn, parse, parse_raw};
    }

    /// The loader's access to files.
    pub mod files {
        pub use fizz_compose::files::{
            DIRECTORY_ENTRIES_MAX, FILE_BYTES_MAX, Files, MemoryFiles, STDIN,
        };
    }

    /// Hides the values in a service's definition that are often passwords or keys.
    pub mod hide {
        pub use fizz_compose::hide::{HIDDEN, Hide, hide_url_passwords};
    }

    /// Distinguishes bind-mounted host paths that may hold a service's data from system paths, which every machine
    /// has.
    pub mod host_paths {
        pub use fizz_compose::host_paths::{is_below, may_have_data, paths_overlap};
    }

    /// Init containers: each step of a service's `pre_start` becomes a service itself, a job that completes before
    /// the service starts.
    pub mod init {
        pub use fizz_compose::init::{job_name, service_of, with_jobs};
    }

    /// Interpolates the variables in all values of a tree.
    pub mod interpolate {
        pub use fizz_compose::interpolate::{Environment, interpolate, variable_references};

        /// `$VAR`, `${VAR}` and the operators `:-` `-` `:+` `+` `:?` `?` in a text, the *template*.
        pub mod template {
            pub use fizz_compose::interpolate::template::{
                NESTING_MAX, RESULT_BYTES_MAX, TemplateError, VariableReference, Variables, escape,
                substitute, variable_references,
            };
        }
    }

    /// Converts the canonical model between a YAML tree and JSON.
    pub mod json {
        pub use fizz_compose::json::{from_tree, to_tree};
    }

    /// Operations on paths as text, without access to the disk.
    pub mod lexical {
        pub use fizz_compose::lexical::{
            Folders, clean, clean_local, is_absolute_windows, is_on_windows, linux_path,
            seccomp_file,
        };
    }

    /// Limits on the size of a project.
    pub mod limits {
        pub use fizz_compose::limits::{LIST_ITEMS_MAX, RESOURCES_MAX, SERVICES_MAX};
    }

    /// Merges a Compose file into the files before it, and a service into the one that it extends.
    pub mod merge {
        pub use fizz_compose::merge::{extend, merge};
    }

    /// Completes the merged tree of a Compose project: makes relative paths absolute, reads variables and labels
    /// from files, and adds names of resources, implied dependencies and defaults.
    pub mod normalise {
        pub use fizz_compose::normalise::{
            ReadVariables, Request, normalise, read_env_files, read_label_files, resolve_paths,
        };
    }

    /// Prints a model like `docker compose config`, with the same order of keys and the same style of YAML.
    pub mod print {
        pub use fizz_compose::print::{Style, json, printable, yaml};
    }

    /// The problems (errors and warnings) of a Compose project.
    pub mod problem {
        pub use fizz_compose::problem::{PROBLEMS_MAX, Problem, Problems, Severity};
    }

    /// Finds the Compose files, the directory, the variables and the name of a project.
    pub mod project {
        pub use fizz_compose::project::normalise_name;
    }

    /// Recipes: Compose projects that ship with Fizz, and that a project includes as `fizz://NAME:VERSION`.
    #[doc(hidden)]
    pub mod recipe {
        pub use fizz_compose::recipe::Recipe;
    }

    /// The schema of Compose files, and the check of a tree against it.
    pub mod schema {
        pub use fizz_compose::schema::{
            Key, NameRule, ROOT, ScalarType, Schema, check, check_uninterpolated, key_paths,
        };
    }

    /// Selects the services of a project: those with an active profile, or the requested ones with their
    /// dependencies.
    pub mod select {
        pub use fizz_compose::select::ServiceSelection;
    }

    /// Suggestions for misspelled words.
    pub mod suggest {
        pub use fizz_compose::suggest::{did_you_mean, nearest};
    }

    /// How Fizz supports each key of the Compose specification, and which keys have no effect if a project's
    /// networks span the nodes.
    pub mod support {
        pub use fizz_compose::support::{
            AllowedValues, Confinement, Key, Support, ValueFilter, check, check_engine_socket,
            check_init_containers, check_project_files, check_swarm_templates,
            check_with_mesh as check_with_overlay, check_without_mesh as check_without_overlay,
            ignored_with_mesh as ignored_with_overlay, is_mesh_only as is_overlay_only, keys,
        };
    }

    /// Decodes text files: UTF-8 with or without a byte order mark, and UTF-16 with one, which PowerShell's `>`
    /// writes.
    pub mod text {
        pub use fizz_compose::text::{
            INVALID_BYTES_MARKER, NOT_TEXT, TextPosition, decode, decode_whole,
        };
    }

    /// Expands short syntax to long syntax, so that later steps only handle one form of each setting.
    pub mod transform {
        pub use fizz_compose::transform::{
            PORTS_MAX, canonical, canonical_uninterpolated, drop_duplicates, fill_defaults,
            split_commands,
        };
    }

    /// A Compose file as a tree of values with positions.
    pub mod tree {
        pub use fizz_compose::tree::{
            Entry, Map, Node, Path, PathRef, PathSegment, Position, Scalar, ScalarKind, SourceId,
            Tag, Value,
        };
    }

    /// Durations and sizes: parses the texts in Compose files, and formats durations.
    pub mod units {
        pub use fizz_compose::units::{format_duration, parse_bytes, parse_duration};
    }

    /// Parses YAML text into a tree with positions for each document.
    pub mod yaml {
        pub use fizz_compose::yaml::{
            DEPTH_MAX, DOCUMENTS_MAX, EXPANDED_NODES_MAX, Keys, NODES_MAX, TREE_BYTES_MAX, parse,
            parse_with, plain_is_string,
        };
    }
}

/// The basic types of Fizz.
pub mod model {
    pub use fizz_compat::model::LocalResource;
    #[doc(hidden)]
    pub use fizz_model::ProjectRights;
    pub use fizz_model::{
        ALL_DEVICES, AccessRole, AccessToken, BlobDigest, Budget, CLOCK_ERROR_MAX, CaFingerprint,
        CertificateKind, ChannelName, ClusterId, ClusterImage, ContainerEvent, ContainerId,
        ContainerName, ContainerState, ContentHash, CredentialKind, CredentialTextError, Device,
        GrantName, GroupName, HostName, ImageId, InvalidDigest, InvalidLoginCode, InvalidName,
        InvalidTransition, LinkId, LoginCode, Millis, MonotonicTime, NVIDIA_GPU, NeighbourName,
        NodeEvent, NodeId, NodeName, NodeState, Now, ObservedContainer, ObservedPort, ProjectName,
        ProjectPattern, ProjectSelector, PublicKey, Random, RuntimeId, RuntimeState, Schedule,
        ScheduledTime, SecretName, SecretScope, SecretVersion, SecretsLockId, ServiceKey,
        ServiceName, Slot, TemplateHash, TimeZone, TokenId, WallTime, check_label,
        copied_data_name, copies_name, earlier_copy_of, is_path, mix, with_causes,
    };

    /// The text format of credentials that users copy.
    pub mod credential_text {
        pub use fizz_model::credential_text::{
            CredentialKind, CredentialTextError, decode, encode,
        };
    }

    /// The terms of federation.
    pub mod federation {
        pub use fizz_model::federation::{
            ADDRESSES_MAX, ChosenSource, HERE, ImportSource, NEIGHBOURS_MAX, PORTS_MAX, Roster,
            SERVICES_MAX, ServiceHealth,
        };
    }

    /// The address of a Git repository, and what a project follows in it.
    #[doc(hidden)]
    pub mod git {
        pub use fizz_model::git::GitUrl;
    }

    /// Image references, digests and platforms, for everything in Fizz that handles images.
    pub mod registry {
        pub use fizz_model::registry::{
            Digest, ImageName, InvalidReference, PROJECT_IMAGE_PREFIX, Reference, ReferenceParts,
            canonical_domain, domain, familiar_name, image_name, is_loopback, is_path_component,
            is_proxy_image, is_reserved_name, is_tag, local_name, login_key, project_of_image,
            proxy_of_image, split_domain, split_tag,
        };

        /// The media types and platforms of images: OCI image specification 1.1, and Docker's image manifest
        /// version 2.
        pub mod oci {
            pub use fizz_model::registry::oci::{
                DOCKER_INDEX, DOCKER_MANIFEST, INDEX_TYPES, MANIFEST_TYPES, OCI_INDEX,
                OCI_MANIFEST, Platform,
            };
        }
    }

    /// Specs: the desired state of a Compose project, as types.
    pub mod spec {
        pub use fizz_model::spec::{
            Affinity, BackendProtocol, BackupCommand as BackupHook, BackupCredential,
            BackupRepository, BackupRepositoryKind, BackupSpec, BindMount, BlkioSpec, ByteRate,
            CommandLine, ConcurrencyPolicy, ConfigSpec, Constraint, ContainerSpec, Cors, CronSpec,
            DEFAULT_CAPABILITIES, Dependency, DependencyCondition, DeployMode, DeploySpec,
            DeviceRequest, DeviceSpec, ExportSpec, FailureAction, FileMount, FileProtocol,
            FileServer, ForwardAuth, GatewayPriority, HeaderEdits, HealthSpec, HealthTest,
            HookSpec, HttpCheck, HttpRoute, INIT_SERVICE_LABEL, ImportSpec, IngressSpec,
            InvalidPlacement, IoRate, IoWeight, IpamPool, IpamSpec, JobSpec, LoggingSpec,
            MissedRunPolicy, Mount, MountKind, NamespaceMode, NetworkAttachment, NetworkMode,
            NetworkPartitionMode, NetworkSpec, NodeAttribute, PathMatch, PlacementSpec, PortSpec,
            ProjectFizzSettings, ProjectSpec, Propagation, Protocol, PublishedPorts, PullPolicy,
            REPLICAS_MAX, RateLimit, Redirect, ResourceLimits, RestartCondition, RestartSpec,
            RouteFilters, RouteTls, S3Options, SecretSpec, Security, ServiceFizzSettings,
            ServiceSpec, SpreadLabel, StandbyCopySpec, StickyCookie, TcpCheck, ThirdPartyProxy,
            Ulimit, UpdateOrder, UpdateSpec, VolumeFizzSettings, VolumeSpec, bind_source,
            is_node_local_volume, replica_of_volume, replica_volume_name,
        };
        #[doc(hidden)]
        pub use fizz_model::spec::{AutoUpdateSpec, ImageSeries, PrimaryCheck, VolumeSharing};
    }

    /// Percent-encoding (RFC 3986, section 2.1).
    pub mod url {
        pub use fizz_model::url::{percent_encode, percent_encode_path};
    }
}

/// The command line.
pub mod cli {
    #[cfg(target_os = "linux")]
    pub use fizz_cli::Examine;
    pub use fizz_cli::{MainAction, command, invoke, run_client};
}

/// The web console: the application in `web/`, and the server that browsers get it from.
pub mod console {
    pub use fizz_console::{Api, ApiRequest, ApiResponse, Links, Site, is_built, serve};
}

/// An HTTP server may respond before it has read the whole request, as when it refuses an upload, and then close
/// the connection.
pub mod early_response {
    pub use fizz_io::early_response::{ClientStream, linger};
}
