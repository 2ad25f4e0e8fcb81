//! Finds the images that a Dockerfile builds on.

use std::collections::BTreeMap;

use fizz_compose::interpolate::template::{Variables, substitute};

/// The arguments that are declared before the first stage, with their values.
#[derive(Default)]
struct Arguments(BTreeMap<String, String>);

impl Variables for Arguments {
    fn get(&self, name: &str) -> Option<String> {
        self.0.get(name).cloned()
    }

    fn report_unset(&mut self, _: &str) {}
}

impl Arguments {
    fn expand(&mut self, word: &str) -> Option<String> {
        substitute(word.trim_matches(['"', '\'']), self).ok()
    }
}

/// The images in `FROM`, `COPY --from` and `RUN --mount=from`, without the Dockerfile's own stages. `args` are the build's
/// arguments.
#[must_use]
pub(crate) fn base_images(text: &str, args: &BTreeMap<String, Option<String>>) -> Vec<String> {
    let mut arguments = Arguments::default();
    let mut stages = vec![];
    let mut images = vec![];
    for instruction in instructions(text.trim_start_matches('\u{feff}')) {
        let words: Vec<&str> = instruction.split_whitespace().collect();
        let Some((name, rest)) = words.split_first() else { continue };
        let (flags, operands) =
            rest.split_at(rest.iter().take_while(|word| word.starts_with("--")).count());
        let mut stage = None;
        let sources = match (name.to_ascii_uppercase().as_str(), operands) {
            ("ARG", _) if stages.is_empty() => {
                for (name, default) in
                    operands.iter().map(|word| word.split_once('=').unwrap_or((word, "")))
                {
                    let value =
                        args.get(name).cloned().flatten().or_else(|| arguments.expand(default));
                    arguments.0.extend(value.map(|value| (name.to_owned(), value)));
                }
                vec![]
            }
            ("FROM", [image]) => {
                stage = Some(String::new());
                vec![*image]
            }
            // Python's `from a import b` may stand in a here-document.
            ("FROM", [image, keyword, name]) if keyword.eq_ignore_ascii_case("as") => {
                stage = Some(name.to_ascii_lowercase());
                vec![*image]
            }
            ("COPY" | "RUN", _) => {
                let options =
                    flags.iter().flat_map(|flag| flag.trim_start_matches("--mount=").split(','));
                options
                    .filter_map(|option| option.trim_start_matches('-').strip_prefix("from="))
                    .collect()
            }
            _ => vec![],
        };
        let expanded = sources.into_iter().filter_map(|word| arguments.expand(word));
        images.extend(expanded.filter(|image| !stages.contains(&image.to_ascii_lowercase())));
        stages.extend(stage);
    }
    images
}

/// The instructions, each joined to one line, without comments.
fn instructions(text: &str) -> Vec<String> {
    let mut instructions = vec![String::new()];
    for line in
        text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        let continued_line = line.strip_suffix('\\');
        if let Some(instruction) = instructions.last_mut() {
            instruction.push_str(continued_line.unwrap_or(line));
            instruction.push(' ');
        }
        if continued_line.is_none() {
            instructions.push(String::new());
        }
    }
    instructions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_are_found_wherever_they_can_stand_and_stages_are_not() {
        let args = BTreeMap::from([("TAG".to_owned(), Some("2".to_owned()))]);
        for (text, expected) in [
            ("\u{feff}from --platform=$BUILDPLATFORM \\\r\n a:1 as b\r\nFROM B", &["a:1"][..]),
            (
                "FROM base AS base\nCOPY --link --from=tools /a /b\nCOPY --from=base a b",
                &["base", "tools"],
            ),
            (
                "ARG TAG=1 NAME=\"app\"\nARG BASE=$NAME:${TAG}\nFROM $BASE\nFROM ${X:-c}",
                &["app:2", "c"],
            ),
            ("FROM a\nRUN --mount=type=bind,from=b,target=/b rsync --from=c", &["a", "b"]),
            ("FROM a\nRUN <<EOF python3\nfrom base import x\nEOF", &["a"]),
        ] {
            assert_eq!(base_images(text, &args), expected, "{text}");
        }
    }
}
