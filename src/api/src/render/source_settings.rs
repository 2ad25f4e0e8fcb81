//! Converts the settings of a source between the API's document and the record. Backups have that document, too.

use std::path::{Component, Path};

use fizz_cluster::state::{DataOrigin, PreviewSettings, SourceRecord, SourceRole};
use fizz_model::{
    HostName, WallTime,
    git::{GitRef, GitUrl, checked_branch_pattern},
};
use fizz_wire::{self as wire, ProjectRight, SourceSettings};

const ITEMS_MAX: usize = 16;
const TEXT_BYTES_MAX: usize = 512;

const PREVIEWS_DEFAULT: u32 = 10;
const PREVIEWS_MAX: u32 = 100;
const IDLE_DAYS_DEFAULT: u32 = 7;
const IDLE_DAYS_MAX: u32 = 365;

/// It leaves room in a host name for the label of a preview.
const DOMAIN_BYTES_MAX: usize = 180;

/// The record of a source. `folder` applies if the settings have none.
pub fn parse_source(settings: &SourceSettings, folder: String) -> Result<SourceRecord, String> {
    let SourceSettings { url, branch, tags, files, profiles, trusted, paused, .. } = settings;
    let reference = GitRef::new(branch.as_deref(), tags.as_deref())?;
    let url = url
        .as_deref()
        .map(str::parse::<GitUrl>)
        .transpose()
        .map_err(|why| format!("url: {why}"))?;
    if url.is_none() && (reference != GitRef::DefaultBranch || !files.is_empty()) {
        return Err("a branch, tags and files need the `url` of a repository".to_owned());
    }
    let folder = settings.folder.clone().unwrap_or(folder);
    if files.len().max(profiles.len()) > ITEMS_MAX
        || files.iter().chain(profiles).chain([&folder]).any(|text| is_unfit(text))
    {
        return Err(format!(
            "a source can have {ITEMS_MAX} files and profiles, and each name and its folder 1 to {TEXT_BYTES_MAX} printable bytes"
        ));
    }
    if let Some(file) = files.iter().find(|file| !is_inside(file) || *file == "-") {
        return Err(format!(
            "files: `{file}` is not in the repository; give its path from the repository's root"
        ));
    }
    if !folder.starts_with('/') {
        return Err(format!("folder: `{folder}` is not an absolute path on the nodes"));
    }
    let rights = ProjectRight::parse_list(&settings.allow)?;
    if *trusted && !rights.is_empty() {
        return Err("allow: a trusted source has all rights; omit one of the two".to_owned());
    }
    let role = match &settings.previews {
        None => SourceRole::Plain,
        Some(_) if url.is_none() => {
            return Err("previews: they need the `url` of a repository".to_owned());
        }
        Some(previews) => {
            SourceRole::Parent(parse_previews(previews).map_err(|why| format!("previews: {why}"))?)
        }
    };
    Ok(SourceRecord {
        git: url.map(|url| (url, reference)),
        files: files.clone(),
        profiles: profiles.clone(),
        folder,
        is_trusted: *trusted,
        rights,
        is_paused: *paused,
        revision: WallTime::default(),
        forced: WallTime::default(),
        approved: None,
        role,
    })
}

fn parse_previews(settings: &wire::PreviewSettings) -> Result<PreviewSettings, String> {
    let domain = settings.domain.parse::<HostName>().map_err(|why| why.to_string())?;
    if domain.wildcard_domain().is_some() || domain.as_str().len() > DOMAIN_BYTES_MAX {
        return Err(format!(
            "the domain must have no `*` and at most {DOMAIN_BYTES_MAX} characters; write it as `preview.example.com`"
        ));
    }
    let limit = settings.limit.unwrap_or(PREVIEWS_DEFAULT);
    if !(1..=PREVIEWS_MAX).contains(&limit) {
        return Err(format!("the limit must be from 1 to {PREVIEWS_MAX}"));
    }
    let idle_days = settings.idle_days.unwrap_or(IDLE_DAYS_DEFAULT);
    if !(1..=IDLE_DAYS_MAX).contains(&idle_days) {
        return Err(format!("the days without a commit must be from 1 to {IDLE_DAYS_MAX}"));
    }
    let branches = checked_branch_pattern(&settings.branches)?;
    let origin = parse_origin(settings)?;
    Ok(PreviewSettings { branches, domain, is_public: settings.public, limit, idle_days, origin })
}

fn parse_origin(settings: &wire::PreviewSettings) -> Result<Option<DataOrigin>, String> {
    let includes_unmasked = settings.unmasked;
    match &settings.data {
        Some(name) => {
            let project = name.parse().map_err(|why| format!("data: {why}"))?;
            Ok(Some(DataOrigin { project, includes_unmasked }))
        }
        None if includes_unmasked => Err("`unmasked` needs a project in `data`".to_owned()),
        None => Ok(None),
    }
}

fn is_unfit(text: &str) -> bool {
    text.len() > TEXT_BYTES_MAX || text.is_empty() || text.contains(char::is_control)
}

/// Whether a path stays in the folder that it is relative to.
fn is_inside(file: &str) -> bool {
    Path::new(file).components().all(|it| matches!(it, Component::Normal(_) | Component::CurDir))
}

/// What a user has set for a source.
#[must_use]
pub fn settings_of(source: &SourceRecord) -> SourceSettings {
    let (branch, tags) = match source.git.as_ref().map(|(_, reference)| reference) {
        Some(GitRef::Branch(name)) => (Some(name.clone()), None),
        Some(GitRef::Tags(pattern) | GitRef::Releases(pattern)) => (None, Some(pattern.clone())),
        Some(GitRef::DefaultBranch) | None => (None, None),
    };
    SourceSettings {
        url: source.git.as_ref().map(|(url, _)| url.to_string()),
        branch,
        tags,
        files: source.files.clone(),
        profiles: source.profiles.clone(),
        folder: Some(source.folder.clone()),
        trusted: source.is_trusted,
        allow: ProjectRight::list(source.rights),
        paused: source.is_paused,
        previews: source.preview_settings().map(|settings| wire::PreviewSettings {
            branches: settings.branches.clone(),
            domain: settings.domain.to_string(),
            public: settings.is_public,
            limit: Some(settings.limit),
            idle_days: Some(settings.idle_days),
            data: settings.origin.as_ref().map(|origin| origin.project.to_string()),
            unmasked: settings.origin.as_ref().is_some_and(|origin| origin.includes_unmasked),
        }),
    }
}
