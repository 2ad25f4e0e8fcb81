//! Finds the deployments of a source that may take a project back to an earlier version. They wait for approval, as they would
//! run earlier programs and migrations on later data.

use fizz_model::git::GitRef;
use fizz_node::sources::Provenance;

use super::polls::References;

const TAG_PREFIX: &str = "refs/tags/";

/// The full name of the tag that a source follows at present, and its commit. `None` if it follows a branch.
pub(super) fn followed_tag<'a>(
    reference: &GitRef,
    references: &'a References,
) -> Option<(&'a String, &'a String)> {
    references.select(reference).filter(|(name, _)| name.starts_with(TAG_PREFIX))
}

/// Why the tag that a source follows may be lower than the one that it has deployed `last`.
pub(super) fn lower_tag(
    reference: &GitRef,
    references: &References,
    last: &Provenance,
) -> Option<String> {
    let (tag, commit) = followed_tag(reference, references)?;
    let (last_commit, _) = last.commit.as_ref().filter(|(id, _)| id != commit)?;
    let short = |name: &str| name.trim_start_matches(TAG_PREFIX).to_owned();

    let Some(last_tag) = &last.tag else {
        let mut names = references.names_of(last_commit);
        if names.any(|name| name.starts_with(TAG_PREFIX)) {
            return None;
        }
        return Some(format!(
            "the deployed commit {last_commit:.7} has no tag, so {} may be an earlier version",
            short(tag)
        ));
    };

    // The source would follow the last tag if that still existed.
    let is_lower = reference.select([last_tag.as_str(), tag].into_iter()) != Some(tag);
    is_lower.then(|| format!("goes back from {} to {}", short(last_tag), short(tag)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `tags` exist, each with a commit of its own name. The commit `v2` was deployed last.
    fn obstacle(pattern: &str, tags: &[&str], is_tag_recorded: bool) -> Option<String> {
        let tags = tags.iter().map(|tag| (format!("{TAG_PREFIX}{tag}"), (*tag).to_owned()));
        let last = Provenance {
            commit: Some(("v2".to_owned(), String::new())),
            tag: is_tag_recorded.then(|| format!("{TAG_PREFIX}v2")),
            ..Provenance::default()
        };
        lower_tag(&GitRef::Tags(pattern.to_owned()), &References(tags.collect()), &last)
    }

    #[test]
    fn only_a_tag_below_the_deployed_one_is_a_downgrade() {
        assert_eq!(obstacle("v*", &["v1"], true).unwrap(), "goes back from v2 to v1");
        for tags in [&["v1", "v2"][..], &["v1", "v10"], &["v2", "v3"], &[]] {
            assert_eq!(obstacle("v*", tags, true), None, "{tags:?}");
        }
        assert_eq!(obstacle("v1*", &["v1", "v2"], true), None, "a user has chosen the pattern");
    }

    #[test]
    fn without_a_recorded_tag_any_other_may_be_lower_once_the_commit_has_none() {
        assert_eq!(obstacle("v*", &["v2", "v3"], false), None);
        assert!(obstacle("v*", &["v1"], false).unwrap().contains("v1 may be an earlier version"));
    }
}
