//! The options of `fizz git add` for previews, and `fizz git previews`.

use clap::Args;
use fizz_client::time::now;
use fizz_wire::{Preview, PreviewSettings, Source};

use super::follow::state_text;
use crate::{
    error::CliError,
    invocation::Invocation,
    output::{Listing, format::ago, table::columns},
};

/// The options of `fizz git add` for previews.
#[derive(Args, Debug)]
pub(super) struct PreviewOptions {
    /// Deploy a preview of each branch that matches, such as 'feature/*'
    #[arg(long, value_name = "PATTERN", requires = "preview_domain")]
    previews: Option<String>,
    /// Domain below which previews get their hosts
    #[arg(long, value_name = "DOMAIN", requires = "previews")]
    preview_domain: Option<String>,
    /// Most previews at a time [default: 10]
    #[arg(long, value_name = "NUMBER", requires = "previews")]
    preview_limit: Option<u32>,
    /// Remove a preview after this many days without a commit [default: 7]
    #[arg(long, value_name = "DAYS", requires = "previews")]
    preview_days: Option<u32>,
    /// Let anybody visit the previews, without a login
    #[arg(long, requires = "previews")]
    public_previews: bool,
    /// Start previews on a copy of this project's data, as far as `x-fizz.mask` covers it
    #[arg(long, value_name = "PROJECT", requires = "previews")]
    preview_data: Option<String>,
    /// With --preview-data: also copy the data that no mask covers
    #[arg(long, requires = "preview_data")]
    unmasked_previews: bool,
    /// Remove the previews whose branches no longer match, with their data
    #[arg(long, requires = "previews")]
    prune_previews: bool,
    /// Remove the project's previews with their data
    #[arg(long, conflicts_with = "previews")]
    no_previews: bool,
}

impl PreviewOptions {
    /// Whether the user agrees to the removal of previews.
    pub(super) fn may_remove(&self) -> bool {
        self.prune_previews || self.no_previews
    }

    pub(super) fn into_settings(self) -> Option<PreviewSettings> {
        Some(PreviewSettings {
            branches: self.previews?,
            domain: self.preview_domain?,
            public: self.public_previews,
            limit: self.preview_limit,
            idle_days: self.preview_days,
            data: self.preview_data,
            unmasked: self.unmasked_previews,
        })
    }
}

/// Says what `fizz git add` has changed about previews.
pub(super) fn announce(invocation: &Invocation, before: Option<&Source>, source: &Source) {
    let project = &source.project;
    if let Some(settings) = &source.settings.previews {
        let PreviewSettings { branches, domain, public, .. } = settings;
        let visitors = if *public {
            "Anybody can visit them"
        } else {
            "Visitors log in at the published console"
        };
        invocation.output.note(&format!(
            "Branches that match {branches} get previews below {domain}. {visitors}. See `fizz git previews {project}`."
        ));
        announce_data(invocation, before.and_then(|it| it.settings.previews.as_ref()), settings);
    } else if before.is_some_and(|it| it.settings.previews.is_some()) {
        invocation.output.note("Branches no longer get previews.");
    }
}

fn announce_data(invocation: &Invocation, before: Option<&PreviewSettings>, now: &PreviewSettings) {
    let output = &invocation.output;
    match &now.data {
        Some(origin) if now.unmasked => output.warn(&format!(
            "whoever can push a matching branch can read all data of {origin} that no mask covers"
        )),
        Some(origin) => output.note(&format!(
            "They start on a copy of the data of {origin}, as far as `x-fizz.mask` covers it."
        )),
        None => {}
    }
    if before.is_some_and(|it| (&it.data, it.unmasked) != (&now.data, now.unmasked)) {
        output
            .note("Previews that exist keep their data until you run `fizz git refresh PREVIEW`.");
    }
}

/// `fizz git previews`.
pub(super) async fn list(
    invocation: &Invocation,
    project: &str,
    listing: Listing,
) -> Result<(), CliError> {
    let Invocation { client, output, .. } = invocation;
    let previews = client.previews(project).await?;
    let sources = client.sources().await?;
    let own = sources.iter().find(|source| source.project == project);
    if previews.is_empty() && own.is_none_or(|source| source.settings.previews.is_none()) {
        return Err(CliError::Failed(format!(
            "{project} has no previews\n  hint: run `fizz git add` with `--previews` and `--preview-domain`"
        )));
    }
    output.listing(listing.format, &previews, || table(&previews, &sources))
}

fn table(previews: &[Preview], sources: &[Source]) -> String {
    let rows = previews.iter().map(|preview| {
        let source = sources.iter().find(|source| source.project == preview.project);
        let status = preview.inactive.clone().or_else(|| source.map(state_text));
        [
            preview.branch.clone(),
            preview.project.clone(),
            preview.hosts.first().map_or_else(|| "-".to_owned(), |host| format!("https://{host}")),
            format!("{:.7}", preview.commit.as_deref().unwrap_or("-")),
            preview.pushed_ms.map_or_else(|| "-".to_owned(), |time| ago(now(), time)),
            status.unwrap_or_else(|| "starting".to_owned()),
        ]
    });
    columns(["BRANCH", "PROJECT", "ADDRESS", "COMMIT", "PUSHED", "STATUS"], rows)
}
