//! Recognises the usual forms of Traefik's `redirectregex`. Routes cannot redirect so, and any other form may keep clients
//! away from some paths.

use fizz_model::{HostName, spec::PathMatch};

use crate::proxy_labels::claim::Requests;

/// The beginnings of expressions that match only hosts whose names begin with `www`.
const WWW_PREFIXES: [&str; 3] = ["^http://www.", "^https://www.", "^https?://www."];

/// A redirect of which it is known which requests it gets.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum RegexRedirect {
    /// It gets paths below `/.well-known`, which are meant to be public (RFC 8615).
    WellKnown,
    /// It appends `/` to this path.
    TrailingSlash(String),
    /// It gets hosts whose names begin with `www`.
    FromWww,
}

impl RegexRedirect {
    /// `None` for other forms.
    pub(super) fn parse(regex: &str, replacement: &str) -> Option<Self> {
        let regex = regex.replace("\\/", "/").replace("\\.", ".");
        if is_well_known(&regex) {
            Some(Self::WellKnown)
        } else if WWW_PREFIXES.iter().any(|www| regex.starts_with(www)) && !regex.contains('|') {
            Some(Self::FromWww)
        } else {
            path_before_slash(&regex, &replacement.replace("${1}", "$1")).map(Self::TrailingSlash)
        }
    }

    /// Whether a route without the redirect may let clients reach more. `strip` is the prefix that the route removes.
    pub(super) fn may_restrict(&self, requests: &Requests, strip: Option<&str>) -> bool {
        match self {
            Self::WellKnown => false,
            // Another router may protect `/app/`. But one that strips `/app` from `/appx` reaches all paths anyway.
            Self::TrailingSlash(path) => {
                strip != Some(path.as_str()) || requests.path != PathMatch::Prefix(path.clone())
            }
            Self::FromWww => {
                let host = requests.host.as_ref().map(HostName::as_str);
                host.is_none_or(|host| host.starts_with("www") || host.starts_with('*'))
            }
        }
    }
}

/// Whether each match has `/.well-known`: that is in no alternative and in no optional group.
fn is_well_known(regex: &str) -> bool {
    let Some((before, after)) = regex.split_once("/.well-known") else { return false };
    let mut depth = 0;
    for symbol in after.chars() {
        match symbol {
            '(' => depth += 1,
            ')' => depth -= 1,
            '|' if depth <= 0 => return false,
            _ => {}
        }
    }
    !before.contains('|') && !after.contains(")?") && !after.contains(")*")
}

/// The `/app` of `(^.*/app$)` or `^(.*/app)$` with the replacement `$1/`, and of `^(.*)/app$` with `$1/app/`.
fn path_before_slash(regex: &str, replacement: &str) -> Option<String> {
    let between = |start: &str, end: &str| {
        regex.strip_prefix(start).and_then(|rest| rest.strip_suffix(end)).map(str::to_owned)
    };
    let whole = between("(^.*", "$)").or_else(|| between("^(.*", ")$"));
    whole
        .filter(|_| replacement == "$1/")
        .or_else(|| between("^(.*)", "$").filter(|path| replacement == format!("$1{path}/")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_usual_forms_are_recognised() {
        let slash = || Some(RegexRedirect::TrailingSlash("/app".to_owned()));
        for (regex, replacement, expected) in [
            (r"^https://a/\.well-known/(?:x|y)z", "/z", Some(RegexRedirect::WellKnown)),
            ("//([^/]+)(/.well-known.*)", "/x$2", Some(RegexRedirect::WellKnown)),
            ("/.well-known/x|/admin", "/", None),
            ("(/admin|/.well-known)", "/", None),
            ("(/.well-known|/admin)", "/", None),
            ("(/.well-known)?/admin", "/", None),
            (r"^https?://www\.(.+)", "https://$1", Some(RegexRedirect::FromWww)),
            (r"^https://www\.a|/admin", "/", None),
            (r"^https://(www\.)?a/admin", "/", None),
            (r"(^.*\/app$)", "$1/", slash()),
            ("^(.*/app)$", "${1}/", slash()),
            ("^(.*)/app$", "${1}/app/", slash()),
            ("^(.*)/app$", "${1}/", None),
        ] {
            assert_eq!(RegexRedirect::parse(regex, replacement), expected, "{regex}");
        }
    }
}
