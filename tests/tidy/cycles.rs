//! Import cycles between the modules of one crate.
//!
//! An import is a path in a module's own code, outside its tests, to another module of its crate, in a `use` or in an
//! expression. It counts as an import of the module that defines the name, also if other modules re-export the name. So a
//! parent that declares its children and re-exports their names (`pub use`) does not import them, unless its own code uses
//! one of those names. Method calls are not imports, as a type may have methods in several modules.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    path::Path,
};

use crate::{
    Violation,
    source::{PathReference, Role, Source},
};

/// A module's path with the name of its crate, such as `["api", "render"]`.
type Module = Vec<String>;

/// The imports of each module, by the module that defines the names.
type Imports = BTreeMap<Module, BTreeMap<Module, Vec<Import>>>;

struct Import {
    name: String,
    line: usize,
}

/// A violation for each cycle, at the import that is the easiest to remove.
pub(crate) fn import_cycles(sources: &[Source]) -> Vec<Violation> {
    let crate_sources =
        sources.iter().filter(|source| !source.is_test() && source.crate_name().is_some());
    let modules: BTreeMap<Module, &Source> =
        crate_sources.map(|source| (source.module(), source)).collect();
    let imports: Imports = modules
        .iter()
        .map(|(module, source)| (module.clone(), imports(module, source, &modules)))
        .collect();
    let mut cycles: Vec<Vec<&Module>> =
        modules.keys().filter_map(|module| shortest_cycle(module, &imports)).collect();
    cycles.sort_by_key(Vec::len);
    // Only the shortest of cycles that share a module is reported, as the others may disappear with it.
    let mut seen: BTreeSet<&Module> = BTreeSet::new();
    cycles.retain(|cycle| {
        let is_new = cycle.iter().all(|module| !seen.contains(module));
        seen.extend(cycle);
        is_new
    });
    cycles.iter().filter_map(|cycle| violation(cycle, &imports, &modules)).collect()
}

/// The names that a module imports from other modules of its crate.
fn imports(
    module: &Module,
    source: &Source,
    modules: &BTreeMap<Module, &Source>,
) -> BTreeMap<Module, Vec<Import>> {
    let mut imports: BTreeMap<Module, Vec<Import>> = BTreeMap::new();
    for reference in
        source.references.iter().filter(|reference| reference.line <= source.last_code_line)
    {
        if reference.role == Role::Export && !source.uses(&reference.name) {
            continue;
        }
        let Some(source_module) = defining_module(module, reference, modules, 0) else { continue };
        if source_module != *module {
            let import = Import { name: reference.name.clone(), line: reference.line };
            imports.entry(source_module).or_default().push(import);
        }
    }
    imports
}

/// The module that defines the target of a path, if it is one of this crate.
fn defining_module(
    module: &Module,
    reference: &PathReference,
    modules: &BTreeMap<Module, &Source>,
    hops: usize,
) -> Option<Module> {
    let path = absolute_path(module, &reference.path, modules)?;
    let length = (1..=path.len()).rev().find(|length| modules.contains_key(&path[..*length]))?;
    let (definer, rest) = (path[..length].to_vec(), &path[length..]);
    let Some(name) = rest.first() else { return Some(definer) };
    let reexport = modules[&definer].references.iter().find(|reference| {
        reference.role != Role::Code && reference.name == *name && hops < modules.len()
    });
    match reexport {
        Some(reference) => defining_module(&definer, reference, modules, hops + 1),
        None => Some(definer),
    }
}

/// A path from the crate's root, if it leads into this crate. A single name is one of the module itself.
fn absolute_path(
    module: &Module,
    path: &[String],
    modules: &BTreeMap<Module, &Source>,
) -> Option<Module> {
    if path.len() < 2 {
        return None;
    }
    if path[0] == "crate" {
        return Some([&module[..1], &path[1..]].concat());
    }
    let super_count = path.iter().take_while(|name| *name == "super").count();
    let skipped = if path[0] == "self" { 1 } else { super_count };
    let base = &module[..module.len().checked_sub(super_count)?];
    let absolute = [base, &path[skipped..]].concat();
    (0 < skipped || modules.contains_key(&absolute[..=base.len()])).then_some(absolute)
}

/// The shortest import cycle through `start`, in the order of the imports and beginning with `start`.
fn shortest_cycle<'a>(start: &'a Module, imports: &'a Imports) -> Option<Vec<&'a Module>> {
    let mut predecessors: BTreeMap<&Module, &Module> = BTreeMap::new();
    let mut queue = VecDeque::from([start]);
    while let Some(module) = queue.pop_front() {
        for next in imports[module].keys() {
            if next == start {
                let mut cycle = vec![module];
                while let Some(predecessor) = predecessors.get(cycle[cycle.len() - 1]) {
                    cycle.push(predecessor);
                }
                cycle.reverse();
                return Some(cycle);
            }
            if !predecessors.contains_key(next) {
                predecessors.insert(next, module);
                queue.push_back(next);
            }
        }
    }
    None
}

/// Reports a cycle at one import, with the names to move. Imports by a child are easier to move than imports by a parent,
/// and few names are easier than many.
fn violation(
    cycle: &[&Module],
    imports: &Imports,
    modules: &BTreeMap<Module, &Source>,
) -> Option<Violation> {
    let module = |step: usize| cycle[step % cycle.len()];
    let names = |step: usize| -> BTreeSet<&str> {
        imports[module(step)][module(step + 1)].iter().map(|import| import.name.as_str()).collect()
    };
    let is_parent = |step: usize| module(step + 1).starts_with(module(step));
    let first = (0..cycle.len()).min_by_key(|step| (is_parent(*step), names(*step).len()))?;
    let steps: Vec<String> = (first..first + cycle.len())
        .map(|step| {
            format!("imports {} from `{}`", quote_list(&names(step)), module(step + 1).join("::"))
        })
        .collect();
    let message = format!(
        "{}: a cycle; move {} into a separate module, which imports none of these",
        steps.join(", which "),
        quote_list(&names(first)),
    );
    Some(Violation::at(
        modules[module(first)],
        imports[module(first)][module(first + 1)][0].line,
        message,
    ))
}

/// The first of some names, in quotes.
fn quote_list(names: &BTreeSet<&str>) -> String {
    const NAMES_MAX: usize = 3;
    let quoted: Vec<String> =
        names.iter().take(NAMES_MAX).map(|name| format!("`{name}`")).collect();
    match names.len().saturating_sub(NAMES_MAX) {
        0 => quoted.join(", "),
        hidden_count => format!("{} and {hidden_count} more", quoted.join(", ")),
    }
}

/// Parses files of an example crate: path and text.
#[cfg(test)]
fn parse_sources(files: &[(&str, &str)]) -> Vec<Source> {
    files.iter().map(|(path, text)| Source::parse(Path::new(path), (*text).to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn messages(files: &[(&str, &str)]) -> Vec<String> {
        import_cycles(&parse_sources(files)).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_cycle_is_reported_at_the_import_that_is_the_easiest_to_move() {
        let files = [
            ("src/api/src/lib.rs", "mod a;\nmod b;\nmod c;\n"),
            ("src/api/src/a.rs", "use super::b::{One, Two};\n"),
            ("src/api/src/b.rs", "\nfn f() { crate::c::three(); }\n"),
            ("src/api/src/c.rs", "use super::{a::{Four, Five}, b};\n"),
        ];
        assert_eq!(
            messages(&files),
            [
                "src/api/src/b.rs:2: imports `three` from `api::c`, which imports `b` from `api::b`: a cycle; move `three` \
                 into a separate module, which imports none of these"
            ]
        );
    }

    #[test]
    fn a_reexport_is_no_import_but_a_use_is() {
        let child = ("src/api/src/a.rs", "use super::Shared;\npub struct Child;\n");
        let parent = |code: &str| {
            let text = format!("mod a;\npub use a::Child;\npub struct Shared;\n{code}");
            messages(&[("src/api/src/lib.rs", &text), child]).len()
        };
        assert_eq!(parent(""), 0);
        assert_eq!(parent("pub(super) struct Parent(Child);\n"), 1);
        assert_eq!(parent("#[cfg(test)]\nmod tests {\n    use super::a::Child;\n}\n"), 0);
        // One child imports the other through the parent's re-export.
        let parent = ("src/api/src/lib.rs", "mod a;\nmod b;\npub use a::Child;\n");
        let sibling = |code| ("src/api/src/b.rs", code);
        let first = ("src/api/src/a.rs", "use super::b::Other;\npub struct Child;\n");
        assert_eq!(messages(&[parent, first, sibling("use super::Child;\n")]).len(), 1);
        assert_eq!(messages(&[parent, first, sibling("impl super::Unknown {}\n")]).len(), 0);
    }
}
