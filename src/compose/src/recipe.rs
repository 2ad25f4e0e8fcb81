//! Recipes: Compose projects that ship with Fizz, and that a project includes as `fizz://NAME:VERSION`.

use std::fmt;

use serde_json::Value;

/// The prefix of a recipe in `include` and in `build.context`.
pub const SCHEME: &str = "fizz://";

/// The Compose file of a recipe.
pub const COMPOSE_FILE: &str = "compose.yaml";

/// One version of a recipe.
#[derive(Clone, Copy, Debug)]
pub struct Recipe {
    /// Its name, such as `redis`.
    pub name: &'static str,
    /// Its version. The files of a released version never change.
    pub version: u32,
    /// The relative path and the text of each file, sorted by path.
    pub files: &'static [(&'static str, &'static str)],
}

impl Recipe {
    /// Finds `NAME:VERSION`, with or without the scheme. The error lists the recipes that exist.
    pub fn find(recipes: &[Self], reference: &str) -> Result<Self, String> {
        let wanted = reference.strip_prefix(SCHEME).unwrap_or(reference);
        let (name, version) = wanted.split_once(':').unwrap_or((wanted, ""));
        let versions: Vec<Self> = recipes.iter().filter(|it| it.name == name).copied().collect();
        if let Some(recipe) = versions.iter().find(|it| it.version.to_string() == version) {
            return Ok(*recipe);
        }
        Err(if recipes.is_empty() {
            format!(
                "this program has no recipes; run `fizz recipe export {wanted} DIRECTORY`, and include the copy"
            )
        } else if versions.is_empty() {
            format!("this release of Fizz has no recipe `{name}`; use {}", alternatives(recipes))
        } else if version.is_empty() {
            format!("the recipe `{name}` needs a version; use {}", alternatives(&versions))
        } else {
            let known = alternatives(&versions);
            format!(
                "this release of Fizz has no version `{version}` of the recipe `{name}`; use {known}"
            )
        })
    }

    /// The text of a file.
    #[must_use]
    pub fn file(&self, path: &str) -> Option<&'static str> {
        let path = crate::lexical::clean(path);
        self.files.iter().find(|(name, _)| *name == path).map(|(_, text)| *text)
    }

    /// The comment in the first line of its Compose file.
    #[must_use]
    pub fn description(&self) -> &'static str {
        let first_line = self.file(COMPOSE_FILE).and_then(|text| text.lines().next());
        first_line.and_then(|line| line.strip_prefix("# ")).unwrap_or_default()
    }
}

impl fmt::Display for Recipe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}:{}", self.name, self.version)
    }
}

/// Whether a recipe is the context of a service's `build`.
#[must_use]
pub fn is_context_of(build: &Value) -> bool {
    build["context"].as_str().is_some_and(|context| context.starts_with(SCHEME))
}

fn alternatives(recipes: &[Recipe]) -> String {
    recipes.iter().map(Recipe::to_string).collect::<Vec<_>>().join(" or ")
}
