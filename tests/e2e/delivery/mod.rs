//! Projects that follow a Git repository, and services that follow a registry.

mod basics;
mod build_secrets;
mod deep;
mod going_back;
mod image_updates;
mod lab;
mod previews;
mod project;
mod registry;
mod repository;
mod run;

/// Panics unless a text contains a part.
#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "`{part}` is not in:\n{text}");
}

/// The path of a program that the distributions do not have.
fn program(variable: &str) -> String {
    std::env::var(variable).unwrap_or_else(|_| panic!("set {variable}, as `tests/run.sh` does"))
}
