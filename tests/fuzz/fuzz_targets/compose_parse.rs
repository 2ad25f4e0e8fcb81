//! Any bytes as a Compose file: the loader stays within its bounds and returns a result, and it loads again what it
//! accepted and printed.

#![cfg_attr(not(test), no_main)]

use std::{collections::BTreeMap, path::PathBuf};

use fizz_compose::{
    LoadRequest, LoadedProject,
    files::MemoryFiles,
    load,
    print::{self, Style},
    problem::Problems,
};
#[cfg(not(test))]
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let Ok(project) = load_file(bytes) else { return };
    let printed = print::yaml(&print::printable(project.model), Style::Project);
    if let Err(problems) = load_file(printed.as_bytes()) {
        panic!("the printed file is refused:\n{problems}\n{printed}");
    }
});

fn load_file(bytes: &[u8]) -> Result<LoadedProject, Problems> {
    let folder = PathBuf::from("/project");
    let files = MemoryFiles(BTreeMap::from([(folder.join("compose.yaml"), bytes.to_vec())]));
    load(&LoadRequest { working_dir: folder, ..LoadRequest::default() }, &files)
}
