//! The suite `deep-backups`, together with the modules named `deep` in the files beside this folder.

mod mistakes;
mod paused_passes;
