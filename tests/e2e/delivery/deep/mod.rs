//! The suite `deep-delivery`, together with the modules named `deep` in the files beside this folder.

mod builds;
mod commits;
mod confinement;
mod evidence;
mod failures;
mod file_sets;
mod files;
mod gitea;
mod narrow_rights;
mod node_faults;
mod one_off;
mod pull_policy;
mod recipes;
mod registry_access;
mod rights;
mod sops;
mod takeover;
mod variables;
mod versions;
mod webhooks;
