//! Detects whether a Dockerfile needs BuildKit: whether it has syntax that Docker's classic builder rejects or
//! misinterprets.

/// The flags that the classic builder supports, by instruction.
const CLASSIC_FLAGS: [(&str, &[&str]); 4] = [
    ("FROM", &["--platform"]),
    ("COPY", &["--from", "--chown"]),
    ("ADD", &["--chown"]),
    ("HEALTHCHECK", &["--interval", "--timeout", "--start-period", "--retries"]),
];

/// The build arguments that only BuildKit sets.
const PLATFORM_ARGUMENTS: [&str; 8] = [
    "TARGETPLATFORM",
    "TARGETOS",
    "TARGETARCH",
    "TARGETVARIANT",
    "BUILDPLATFORM",
    "BUILDOS",
    "BUILDARCH",
    "BUILDVARIANT",
];

/// Whether a Dockerfile has syntax that only BuildKit supports.
#[must_use]
pub(crate) fn needs_buildkit(text: &str) -> bool {
    has_syntax_directive(text)
        || instructions(text).iter().any(|instruction| uses_buildkit(instruction))
}

/// Whether there is a directive `# syntax=docker/dockerfile:1`. Only other directives may stand before it.
fn has_syntax_directive(text: &str) -> bool {
    let directives = text.trim_start_matches('\u{feff}').lines().map_while(|line| {
        let (name, _) = line.trim().strip_prefix('#')?.split_once('=')?;
        Some(name.trim().to_ascii_lowercase())
    });
    directives.into_iter().any(|name| name == "syntax")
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

fn uses_buildkit(instruction: &str) -> bool {
    let mut words = instruction.split_whitespace();
    let name = words.next().unwrap_or_default().to_ascii_uppercase();
    let classic_flags =
        CLASSIC_FLAGS.iter().find(|(word, _)| *word == name).map_or(&[][..], |pair| pair.1);
    let flags = words.clone().take_while(|word| word.starts_with("--"));
    let mut flags = flags.map(|flag| flag.split('=').next().unwrap_or(flag));
    match name.as_str() {
        "FROM" => PLATFORM_ARGUMENTS.iter().any(|argument| instruction.contains(argument)),
        "ARG" => words.any(|word| PLATFORM_ARGUMENTS.contains(&word)),
        "RUN" | "COPY" | "ADD" => {
            flags.any(|flag| !classic_flags.contains(&flag)) || words.any(is_here_document)
        }
        "HEALTHCHECK" => flags.any(|flag| !classic_flags.contains(&flag)),
        _ => false,
    }
}

/// Whether a word begins a here-document: `<<EOF`, `<<-EOF`, `<<"EOF"`, `3<<EOF`; but not `<<<`, nor a shift.
fn is_here_document(word: &str) -> bool {
    let word = word.trim_start_matches(|c: char| c.is_ascii_digit());
    let name = word.strip_prefix("<<").map(|rest| rest.trim_start_matches(['-', '"', '\'']));
    name.is_some_and(|name| name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_syntax_of_buildkit_needs_buildkit() {
        for (text, expected) in [
            ("# syntax=docker/dockerfile:1\nFROM a", true),
            ("# escape=\\\n#Syntax = docker/dockerfile:1.4\nFROM a", true),
            ("# about\n# syntax=docker/dockerfile:1\nFROM a", false),
            ("FROM a\nRUN --mount=type=cache,target=/x make", true),
            ("FROM a\nRUN apt-get update && \\\n  # why\n  apt-get install --yes x", false),
            ("FROM a\nRUN <<EOF\nmake\nEOF", true),
            ("FROM a\ncopy <<-\"EOF\" /etc/x\nx\nEOF", true),
            ("FROM a\nRUN cat <<< x; echo $((1 << 3))", false),
            ("FROM a\nCOPY --link x /x", true),
            ("FROM a AS b\nCOPY --chown=1:1 --from=b \\\n  x /x\nADD y /y", false),
            ("FROM a\nCOPY --chown=1 \\\n --chmod=755 x /x", true),
            ("FROM --platform=$BUILDPLATFORM a", true),
            ("FROM --platform=linux/amd64 a", false),
            ("FROM a\nARG TARGETARCH\nRUN make", true),
            ("FROM a\nARG TARGETARCH=amd64\nRUN make", false),
            ("FROM a\nHEALTHCHECK --interval=5s CMD true", false),
            ("FROM a\nHEALTHCHECK --start-interval=5s CMD true", true),
        ] {
            assert_eq!(needs_buildkit(text), expected, "{text}");
        }
    }
}
