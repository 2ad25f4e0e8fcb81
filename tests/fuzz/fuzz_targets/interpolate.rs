//! Any text as a template and as a file of variables: both return a result, and substitution restores escaped text.

#![cfg_attr(not(test), no_main)]

use std::collections::BTreeSet;

use fizz_compose::{
    dotenv,
    interpolate::{
        Environment,
        template::{self, Variables},
    },
    problem::Problems,
    tree::SourceId,
};
#[cfg(not(test))]
use libfuzzer_sys::fuzz_target;

/// Variables whose names have an even length are set.
struct TestVariables;

impl Variables for TestVariables {
    fn get(&self, name: &str) -> Option<String> {
        name.len().is_multiple_of(2).then(|| name.to_lowercase())
    }

    fn report_unset(&mut self, _: &str) {}
}

fuzz_target!(|text: &str| {
    let _result = template::substitute(text, &mut TestVariables);
    let _references = template::variable_references(text);
    let escaped = template::escape(text);
    assert_eq!(template::substitute(&escaped, &mut TestVariables).as_deref(), Ok(text));

    let mut variables = Environment::new();
    let lookup = |name: &str| TestVariables.get(name);
    let (warned_variables, problems) = (&mut BTreeSet::new(), &mut Problems::default());
    dotenv::parse(
        text.as_bytes(),
        SourceId(0),
        &lookup,
        &mut variables,
        warned_variables,
        problems,
    );
    let _result = dotenv::parse_raw(text.as_bytes(), &lookup, &mut variables);
});
