//! The suite `deep-monitoring`, together with the modules named `deep` in the files beside this folder.

mod evidence;
