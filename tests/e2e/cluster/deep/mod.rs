//! The suite `deep-cluster`, together with the modules named `deep` in the files beside this folder.

mod devices;
mod faults;
