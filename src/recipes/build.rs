//! Writes the table of the recipes in `files/NAME/VERSION/`, which `lib.rs` includes.

use std::{
    env, fs, io,
    path::{self, Path, PathBuf},
};

const RECIPES: &str = "files";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed={RECIPES}");
    let mut table = String::new();
    for (name, versions) in entries(&path::absolute(RECIPES)?)? {
        if !versions.is_dir() {
            continue;
        }
        for (version, directory) in entries(&versions)? {
            let files = file_rows(&directory, "")?;
            table +=
                &format!("Recipe {{ name: {name:?}, version: {version}, files: &[{files}] }},");
        }
    }
    let out = PathBuf::from(env::var_os("OUT_DIR").ok_or(io::ErrorKind::NotFound)?);
    fs::write(out.join("recipes.rs"), format!("&[{table}]"))
}

fn file_rows(directory: &Path, prefix: &str) -> io::Result<String> {
    let mut rows = String::new();
    for (name, path) in entries(directory)? {
        let name = format!("{prefix}{name}");
        if path.is_dir() {
            rows += &file_rows(&path, &format!("{name}/"))?;
        } else {
            rows += &format!("({name:?}, include_str!({path:?})),");
        }
    }
    Ok(rows)
}

/// The sorted names and paths in a directory, without what Python, editors and file managers leave there.
fn entries(directory: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    let mut entries = vec![];
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_ignored = name == "__pycache__" || (name.starts_with('.') && name != ".env");
        if !is_ignored {
            entries.push((name, entry.path()));
        }
    }
    entries.sort();
    Ok(entries)
}
