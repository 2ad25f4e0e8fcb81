//! The settings of the project's service for Traefik, from its flags, variables and files, and those of its settings that
//! Fizz cannot read.

use std::path::{Path, PathBuf};

use fizz_model::spec::ThirdPartyProxy;

use super::{
    documents::{Documents, Templates, unread},
    file_provider::FileProvider,
    mounts::{Mounts, ProjectFiles, Source},
};
use crate::{
    files::Files,
    problem::Problems,
    proxy_labels::{
        label::{Service, Warnings},
        original_proxy::{self, unread_reason},
    },
    tree::Node,
};

/// The names of the static configuration file, in the order in which Traefik tries them in each directory.
const FILE_NAMES: [&str; 3] = ["traefik.toml", "traefik.yaml", "traefik.yml"];

/// The top-level static settings that decide about routes.
const SECTIONS: [&str; 2] = ["entrypoints", "providers"];

/// Static settings, with their names in lower case.
type Settings = Vec<(String, String)>;

/// Where Traefik's static settings come from. If it finds a file, it uses neither flags nor variables.
pub(super) enum Origin {
    Flags,
    File(PathBuf),
    /// There may be a file that Fizz cannot read. Flags and variables stand in for it. The text completes a sentence
    /// about the proxy.
    UnreadFile(String),
}

/// A service that runs Traefik, with its settings.
pub(in crate::proxy_labels) struct Instance<'a> {
    pub(super) service: Service<'a>,
    pub(super) origin: Origin,
    pub(super) settings: Settings,
    pub(super) file_provider: FileProvider,
}

impl<'a> Instance<'a> {
    /// Reads the settings of all services that run Traefik. `problems` gets only the names of the files.
    pub(in crate::proxy_labels) fn read_all(
        services: &[Service<'a>],
        model: &'a Node,
        project: ProjectFiles<'_>,
        problems: &mut Problems,
    ) -> Vec<Self> {
        let mut documents = Documents::new(project, problems);
        let mut instances = Vec::new();
        for service in original_proxy::services_of(services, ThirdPartyProxy::Traefik) {
            let mounts = Mounts::of(service, model, project.directory);
            let (origin, settings) = match read_static_file(service, &mounts, &mut documents) {
                Ok(Some((path, settings))) => (Origin::File(path), settings),
                Ok(None) => (Origin::Flags, variables_and_flags(service)),
                Err(what) => (Origin::UnreadFile(what), variables_and_flags(service)),
            };
            let file_provider = FileProvider::read(&settings, &mounts, &mut documents);
            instances.push(Self { service, origin, settings, file_provider });
        }
        instances
    }

    /// Why the labels and the settings that have been read do not show what Traefik allows, if they do not.
    pub(in crate::proxy_labels) fn unread_reason(&self) -> Option<String> {
        let mut names = self.settings.iter().map(|(name, _)| name);
        let reads_labels = names.clone().any(|name| {
            name.starts_with("providers.docker") || name.starts_with("providers.swarm")
        });
        let has_key = |key: &str| self.service.node.get(key).is_some();
        let mut programs = words(self.service, "entrypoint").chain(words(self.service, "command"));
        let what = if let Origin::UnreadFile(what) = &self.origin {
            what.clone()
        } else if let Some(what) = &self.file_provider.unread {
            what.clone()
        } else if let Some(name) = names.find(|name| is_unread_setting(name)) {
            format!("has the setting `{name}`")
        } else if !reads_labels && let Origin::File(path) = &self.origin {
            format!("does not enable the Docker provider in `{}`", path.display())
        } else if has_key("env_file") || has_key("label_file") {
            "has an `env_file` or a `label_file` that can't be read".to_owned()
        } else if has_key("volumes_from") {
            "has the volumes of another container".to_owned()
        } else if has_key("build")
            || programs.any(|word| !word.starts_with('-') && word.ends_with("sh"))
        {
            "has its own image or start script".to_owned()
        } else {
            return None;
        };
        Some(unread_reason(self.service, &what))
    }

    /// Warns about the flags and variables that a static file overrides.
    pub(super) fn check_overridden(&self, warnings: &mut Warnings<'a>) {
        let Origin::File(path) = &self.origin else { return };
        for key in ["environment", "entrypoint", "command"] {
            let settings = if key == "environment" {
                variables(self.service)
            } else {
                flags(words(self.service, key))
            };
            let overridden = settings
                .iter()
                .find(|(name, _)| SECTIONS.iter().any(|section| name.starts_with(section)));
            if let (Some((name, _)), Some(label)) = (overridden, self.service.key(key)) {
                let message = format!(
                    "`{name}` and the other settings for Traefik here are ignored: Traefik uses only `{}` if that file \
                     exists; move them into the file, or remove them",
                    path.display()
                );
                warnings.add(label, message);
            }
        }
    }
}

/// The path and the settings of the static file, if there is one. The error completes a sentence about the proxy.
fn read_static_file(
    traefik: Service<'_>,
    mounts: &Mounts<'_>,
    documents: &mut Documents<'_>,
) -> Result<Option<(PathBuf, Settings)>, String> {
    let Some(path) = find_static_file(traefik, mounts, documents.project.files)? else {
        return Ok(None);
    };
    let mut settings = Vec::new();
    let result = documents.read(&path, mounts.source(&path), Templates::Literal).and_then(|root| {
        let mut sections =
            root.iter().filter(|(key, _)| SECTIONS.contains(&key.to_ascii_lowercase().as_str()));
        sections.try_for_each(|(key, entry)| {
            documents.flatten(key, entry.key_position, &entry.node, &mut settings)
        })
    });
    result.map_err(|reason| unread(&path, &reason))?;
    let settings =
        settings.into_iter().map(|setting| (setting.name.to_ascii_lowercase(), setting.value));
    Ok(Some((path, settings.collect())))
}

/// Whether a setting selects among the labels, or adds a provider that Fizz does not read.
fn is_unread_setting(name: &str) -> bool {
    match name.split('.').collect::<Vec<_>>()[..] {
        ["providers", "docker" | "swarm", option] => option == "constraints",
        ["providers", provider, ..] => {
            !["docker", "file", "swarm", "providersthrottleduration"].contains(&provider)
        }
        _ => false,
    }
}

/// The first path at which Traefik may find a static file. The error completes a sentence about the proxy.
fn find_static_file(
    traefik: Service<'_>,
    mounts: &Mounts<'_>,
    files: &dyn Files,
) -> Result<Option<PathBuf>, String> {
    let flags = flags(words(traefik, "entrypoint").chain(words(traefik, "command")));
    if let Some((_, path)) = flags.iter().rfind(|(name, _)| name == "configfile") {
        return Ok(Some(mounts.absolute(path)));
    }
    let variable =
        |name: &str| Some(traefik.variables().find(|variable| variable.name == name)?.value);
    let directories = [
        "/etc/traefik",
        variable("XDG_CONFIG_HOME").unwrap_or_default(),
        &format!("{}/.config", variable("HOME").unwrap_or("/root")),
        ".",
    ];
    let paths = directories.iter().flat_map(|directory| {
        FILE_NAMES.map(|name| mounts.absolute(&format!("{directory}/{name}")))
    });
    let paths: Vec<PathBuf> = paths.collect();
    if let Some(path) = paths.iter().find(|path| may_exist(path, mounts, files)) {
        return Ok(Some(path.clone()));
    }
    // The user probably has a file that is not on this machine, or an image that looks for it elsewhere.
    let settings = variables_and_flags(traefik);
    let expected = mounts.targets().find(|target| {
        FILE_NAMES.iter().any(|name| target.ends_with(name))
            || (settings.is_empty() && paths.iter().any(|path| path.starts_with(target)))
    });
    match expected {
        Some(target) => {
            Err(unread(target, "there is no static configuration file where Traefik looks for one"))
        }
        None if settings.iter().any(|(name, _)| name == "configfile") => {
            Err("has the variable `TRAEFIK_CONFIGFILE`".to_owned())
        }
        None => Ok(None),
    }
}

/// Whether Traefik's container may have a file at a path.
fn may_exist(path: &Path, mounts: &Mounts<'_>, files: &dyn Files) -> bool {
    match mounts.source(path) {
        // Only a directory of the project can show that the file is absent.
        Some(Source::Project(file)) => {
            files.exists(&file) || !mounts.is_in_project_directory(path, files)
        }
        Some(Source::Inline(_) | Source::Hidden(_)) => true,
        None => false,
    }
}

fn variables_and_flags(traefik: Service<'_>) -> Settings {
    [variables(traefik), flags(words(traefik, "entrypoint").chain(words(traefik, "command")))]
        .concat()
}

fn variables(traefik: Service<'_>) -> Settings {
    let settings = traefik.variables().filter_map(|variable| {
        let name = variable.name.strip_prefix("TRAEFIK_")?.replace('_', ".");
        Some((name.to_ascii_lowercase(), variable.value.to_owned()))
    });
    settings.collect()
}

fn flags<'a>(words: impl Iterator<Item = &'a str>) -> Settings {
    let words: Vec<&str> = words.collect();
    let flags = words.iter().enumerate().filter_map(|(index, word)| {
        let flag = word.strip_prefix("--").or_else(|| word.strip_prefix('-'))?;
        let next = words.get(index + 1).copied().filter(|next| !next.starts_with('-'));
        let (name, value) = flag.split_once('=').unwrap_or((flag, next.unwrap_or("true")));
        Some((name.to_ascii_lowercase(), value.to_owned()))
    });
    flags.collect()
}

fn words<'a>(traefik: Service<'a>, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    traefik.items(key).iter().filter_map(Node::as_text)
}
