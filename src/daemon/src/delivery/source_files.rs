//! The files of a source as those of a checkout, whose `.env` has the variables of `fizz env`, and which also has its
//! files.

use std::{
    cell::Cell,
    collections::BTreeMap,
    ffi::OsString,
    io,
    path::{Path, PathBuf},
};

use fizz_compose::{files::Files, lexical, recipe::Recipe, text};
use fizz_model::git::is_file_name;

/// The files of a commit, with the project's variables after those of a tracked `.env`.
pub(super) struct SourceFiles<'a> {
    tracked: &'a dyn Files,
    dotenv_path: PathBuf,
    pub(super) variables: BTreeMap<String, String>,
    /// The files of `fizz env`, which override tracked ones.
    pub(super) stored_files: BTreeMap<PathBuf, String>,
    has_missed_dotenv: Cell<bool>,
}

impl<'a> SourceFiles<'a> {
    /// The variables must also be in the environment with which the project in `folder` is loaded.
    pub(super) fn new(
        tracked: &'a dyn Files,
        folder: &Path,
        entries: &BTreeMap<String, String>,
    ) -> Self {
        let mut variables = BTreeMap::new();
        let mut stored_files = BTreeMap::new();
        for (name, value) in entries.clone() {
            if is_file_name(&name) {
                stored_files
                    .insert(lexical::clean(&folder.join(name).to_string_lossy()).into(), value);
            } else {
                variables.insert(name, value);
            }
        }
        Self {
            tracked,
            dotenv_path: folder.join(".env"),
            variables,
            stored_files,
            has_missed_dotenv: Cell::new(false),
        }
    }

    /// Whether the project refers to `.env`, and has neither that file nor variables.
    pub(super) fn has_missed_dotenv(&self) -> bool {
        self.has_missed_dotenv.get()
    }
}

impl Files for SourceFiles<'_> {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        match self.stored_files.get(path) {
            Some(text) => Ok(text.clone().into_bytes()),
            None => self.tracked.read(path),
        }
    }

    fn read_variables(&self, path: &Path) -> io::Result<Vec<u8>> {
        if path != self.dotenv_path {
            return self.read(path);
        }
        let mut content = match self.read(path) {
            Ok(bytes) => text::decode(&bytes).into_owned(),
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Err(error) if self.variables.is_empty() => {
                self.has_missed_dotenv.set(true);
                return Err(error);
            }
            Err(_) => String::new(),
        };
        // In each format, a name alone takes its value from the environment. So no value is quoted and parsed again.
        for name in self.variables.keys() {
            content.push('\n');
            content.push_str(name);
        }
        Ok(content.into_bytes())
    }

    fn recipes(&self) -> &[Recipe] {
        self.tracked.recipes()
    }

    fn exists(&self, path: &Path) -> bool {
        self.stored_files.contains_key(path) || self.tracked.exists(path)
    }

    fn is_dir(&self, path: &Path) -> bool {
        self.tracked.is_dir(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<OsString>> {
        self.tracked.list(directory)
    }
}

#[cfg(test)]
mod tests {
    use fizz_compose::{LoadRequest, files::MemoryFiles, json, load};
    use serde_json::{Value, json};

    use super::*;

    const PASSWORD: &str = "p$ss #'\"\\n\n";

    /// The variables of the service `web` in a commit with these files, whose project has `PASSWORD`.
    fn environment(files: &[(&str, &str)]) -> Value {
        let folder = Path::new("/shop");
        let files = files.iter().map(|(path, text)| (folder.join(path), text.as_bytes().to_vec()));
        let tracked = MemoryFiles(files.collect());
        let variables = BTreeMap::from([("PASSWORD".to_owned(), PASSWORD.to_owned())]);
        let request = LoadRequest {
            working_dir: folder.to_owned(),
            environment: variables.clone(),
            ..LoadRequest::default()
        };
        let loaded = load(&request, &SourceFiles::new(&tracked, folder, &variables));
        let model = loaded.unwrap_or_else(|problems| panic!("{problems}")).model;
        json::from_tree(&model)["services"]["web"]["environment"].take()
    }

    fn web(env_file: &str) -> String {
        format!("services: {{web: {{image: web, env_file: {env_file}}}}}")
    }

    #[test]
    fn the_variables_are_the_env_file_of_the_project_in_each_of_its_forms() {
        for env_file in
            [".env", "[./.env]", "[{path: .env, required: false}]", "[{path: .env, format: raw}]"]
        {
            let compose = web(env_file);
            assert_eq!(environment(&[("compose.yaml", &compose)]), json!({"PASSWORD": PASSWORD}));
            let tracked =
                [("compose.yaml", compose.as_str()), (".env", "MODE=a\nPASSWORD=example")];
            assert_eq!(environment(&tracked), json!({"MODE": "a", "PASSWORD": PASSWORD}));
        }
        let include = "include: [{path: web/compose.yaml, env_file: .env}]";
        let compose = web("../.env");
        let included = [("compose.yaml", include), ("web/compose.yaml", compose.as_str())];
        assert_eq!(environment(&included), json!({"PASSWORD": PASSWORD}));
    }

    #[test]
    fn other_files_get_no_variables() {
        let compose = web("web/.env");
        assert_eq!(
            environment(&[("compose.yaml", &compose), ("web/.env", "MODE=a")]),
            json!({"MODE": "a"})
        );
    }
}
