//! The recipes that are embedded in this program.

use fizz_compose::recipe::{Recipe, SCHEME};
use serde_json::Value;

use crate::error::Error;

/// All versions of all recipes.
pub static RECIPES: &[Recipe] = include!(concat!(env!("OUT_DIR"), "/recipes.rs"));

/// Finds a recipe by `NAME:VERSION`, with or without `fizz://`.
pub fn find(reference: &str) -> Result<Recipe, Error> {
    Recipe::find(RECIPES, reference).map_err(Error::Failed)
}

/// Whether a recipe is the context of a service's `build`.
pub(crate) fn is_context_of(build: &Value) -> bool {
    build["context"].as_str().is_some_and(|context| context.starts_with(SCHEME))
}
