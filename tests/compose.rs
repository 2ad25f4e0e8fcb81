//! End-to-end tests of loading Compose files: golden cases, property tests, and the conformance corpus if it is in the
//! directory next to the repository.
//!
//! A case is a directory in `tests/compose/cases`. `input/` has the project, `request.json` the options of the request,
//! if there are any, and `expected.yaml` or `expected_error.txt` the expected result. `BLESS=1` writes the actual
//! results; review the difference before you commit it.

#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test may panic, and prints whether the corpus exists"
)]

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use fizz_compose::{
    LoadOptions, LoadRequest, LoadedProject,
    files::MemoryFiles,
    interpolate::template::{self, Variables},
    load,
    print::{self, Style},
    problem::Problems,
};
use proptest::prelude::*;
use serde_json::Value as Json;

#[path = "compose/recipes.rs"]
mod recipes;

const PROJECT: &str = "/project";

#[test]
fn every_case_has_the_expected_result() {
    let cases = cases();
    assert!(cases.len() > 100, "only {} cases", cases.len());
    let bless = std::env::var_os("BLESS").is_some();
    let mut failures = Vec::new();
    for case in &cases {
        let (result_file, obsolete_file, result) = match load_case(case) {
            Ok(result) => ("expected.yaml", "expected_error.txt", result),
            Err(result) => ("expected_error.txt", "expected.yaml", result),
        };
        if bless {
            fs::write(case.join(result_file), &result).unwrap();
            drop(fs::remove_file(case.join(obsolete_file)));
        }
        let expected = fs::read_to_string(case.join(result_file)).unwrap_or_default();
        if expected != result {
            failures.push(format!(
                "--- {}\nexpected {result_file}:\n{expected}\ngot:\n{result}",
                case.display()
            ));
        }
    }
    assert!(
        failures.is_empty(),
        "{} of {} are wrong\n{}",
        failures.len(),
        cases.len(),
        failures.join("\n")
    );
}

#[test]
fn a_printed_model_loads_as_the_same_model() {
    for case in cases() {
        let (request, files) = read_case(&case);
        let Ok(loaded) = load(&request, &files) else { continue };
        let options = &request.options;
        let required = [
            options.interpolate,
            options.normalise,
            options.check_consistency,
            options.resolve_paths,
        ];
        if required.contains(&false) || !options.resolve_environment {
            continue;
        }
        let printed = print::yaml(&print::printable(loaded.model.clone()), Style::Project);
        let reloaded = load_text(&printed)
            .unwrap_or_else(|problems| panic!("{}:\n{problems}\n{printed}", case.display()));
        let reloaded = print::yaml(&print::printable(reloaded.model), Style::Project);
        assert_eq!(reloaded, printed, "{}", case.display());
    }
}

#[test]
fn the_conformance_corpus_passes() {
    let corpus =
        std::env::var("FIZZ_TEST_CORPUS").expect("FIZZ_TEST_CORPUS names the folder with check.py");
    let fizz = format!("{} config --format json {{args}}", env!("CARGO_BIN_EXE_fizz"));
    let check = Command::new("python3")
        .args(["check.py", "--fail-only", &fizz])
        .current_dir(&corpus)
        .output()
        .expect("python3 runs check.py");
    let report = String::from_utf8_lossy(&check.stdout);
    println!("{report}{}", String::from_utf8_lossy(&check.stderr));
    let summary = report.lines().last().unwrap_or_default();
    assert!(check.status.success() && summary.ends_with(" passed, 0 failed"), "{report}");
}

proptest! {
    #[test]
    fn no_text_makes_the_loader_panic(text in "[a-z0-9:{}\\[\\]&*!<>|$\"' \n-]{0,200}") {
        let _result = load_text(&text);
        let _result = load_text(&format!("services:\n  a:\n    image: x\n    ports: [{text}]\n"));
    }

    #[test]
    fn text_without_a_dollar_is_not_changed_by_interpolation(text in "[^$]{0,100}") {
        prop_assert_eq!(template::substitute(&text, &mut NoVariables).unwrap(), text);
    }

    #[test]
    fn escaped_text_interpolates_to_itself(text in ".{0,100}") {
        prop_assert_eq!(template::substitute(&template::escape(&text), &mut NoVariables).unwrap(), text);
    }

    #[test]
    fn any_value_survives_a_round_trip(values in prop::collection::vec("\\PC{0,40}|[ \n\t:#'\"-]{0,6}", 1..5)) {
        let labels: BTreeMap<String, String> =
            values.iter().enumerate().map(|(index, value)| (format!("l{index}"), template::escape(value))).collect();
        let model = serde_json::json!({"name": "p", "services": {"a": {"image": "i", "labels": labels}}});
        let loaded = load_text(&model.to_string()).unwrap();
        let printed = print::printable(loaded.model.clone());
        let yaml = print::yaml(&printed, Style::Project);
        let json = print::json(&printed, Style::Project);
        for text in [&yaml, &json] {
            let reloaded = load_text(text).unwrap();
            prop_assert_eq!(print::json(&reloaded.model, Style::Tree), print::json(&loaded.model, Style::Tree), "{}", text);
        }
    }
}

/// An environment in which no variable is set.
struct NoVariables;

impl Variables for NoVariables {
    fn get(&self, _: &str) -> Option<String> {
        None
    }

    fn report_unset(&mut self, _: &str) {}
}

fn load_text(text: &str) -> Result<LoadedProject, Problems> {
    let path = PathBuf::from(PROJECT).join("compose.yaml");
    let files = MemoryFiles(BTreeMap::from([(path, text.into())]));
    let (working_dir, profiles) = (PROJECT.into(), vec!["*".into()]);
    load(&LoadRequest { working_dir, profiles, ..LoadRequest::default() }, &files)
}

fn cases() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compose/cases");
    let mut cases: Vec<PathBuf> =
        fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    cases.sort();
    cases
}

/// Loads a case. The result is the model as YAML, or the problems.
fn load_case(case: &Path) -> Result<String, String> {
    let (request, files) = read_case(case);
    let loaded = load(&request, &files).map_err(|problems| problems.to_string())?;
    let model = if request.options.interpolate {
        print::yaml(&print::printable(loaded.model), Style::Project)
    } else {
        print::yaml(&loaded.model, Style::Tree)
    };
    let warnings = loaded.problems.to_string();
    Ok(warnings.lines().map(|warning| format!("# {warning}\n")).collect::<String>() + &model)
}

/// Reads the request and the files of a case.
fn read_case(case: &Path) -> (LoadRequest, MemoryFiles) {
    let mut files = BTreeMap::new();
    collect_files(&case.join("input"), Path::new(PROJECT), &mut files);
    let request: Json = match fs::read_to_string(case.join("request.json")) {
        Ok(text) => serde_json::from_str(&text).unwrap(),
        Err(_) => Json::Null,
    };
    let text = |key: &str| request[key].as_str().map(str::to_owned);
    let list = |key: &str| -> Vec<String> {
        let items = request[key].as_array().into_iter().flatten();
        items.map(|item| item.as_str().unwrap().to_owned()).collect()
    };
    let skips = |step: &str| list("skip").iter().any(|skipped| skipped == step);
    let environment = request["environment"].as_object().into_iter().flatten();
    let request = LoadRequest {
        scale: BTreeMap::new(),
        files: list("files"),
        env_files: list("env_files"),
        profiles: list("profiles"),
        project_name: text("project_name"),
        project_directory: text("project_directory"),
        services: list("services"),
        working_dir: PROJECT.into(),
        environment: environment
            .map(|(key, value)| (key.clone(), value.as_str().unwrap().to_owned()))
            .chain([("HOME".to_owned(), "/home/user".to_owned())])
            .collect(),
        options: LoadOptions {
            interpolate: !skips("interpolate"),
            normalise: !skips("normalize"),
            check_consistency: !skips("consistency"),
            resolve_paths: !skips("path-resolution"),
            resolve_environment: !skips("env-resolution"),
            ..LoadOptions::default()
        },
    };
    (request, MemoryFiles(files))
}

/// Reads all files in a directory, with paths below `target_path`.
fn collect_files(directory: &Path, target_path: &Path, files: &mut BTreeMap<PathBuf, Vec<u8>>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let target_path = target_path.join(path.file_name().unwrap());
        if path.is_dir() {
            collect_files(&path, &target_path, files);
        } else {
            files.insert(target_path, fs::read(&path).unwrap());
        }
    }
}
