//! The suite `deep-data`, together with the modules named `deep` in the files beside this folder.

mod recipes;
mod replica_data;
