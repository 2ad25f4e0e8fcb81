//! Recognises health check commands that only make one request to the container itself: `curl`, `wget` and `nc -z`.
//!
//! A command is recognised only if all its words are known to leave the request and the exit status as they are.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use fizz_model::spec::HealthTest;
use hyper::{Uri, http::uri::PathAndQuery};

/// The request that a command makes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LocalRequest {
    /// The loopback addresses to try, in order.
    pub(super) addresses: Vec<IpAddr>,
    pub(super) port: u16,
    /// `None` if the command only connects.
    pub(super) http: Option<HttpRequest>,
}

/// A `GET` request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct HttpRequest {
    /// The value of the header `Host`.
    pub(super) host: String,
    pub(super) path: PathAndQuery,
    /// Whether the command succeeds on a redirect, which it does if it does not follow it.
    pub(super) accepts_redirect: bool,
    /// Whether the command reads the body of the response.
    pub(super) reads_body: bool,
}

/// What an option takes as its value.
#[derive(Clone, Copy)]
enum Value {
    None,
    /// A whole number of seconds or attempts, other than 0.
    Number,
    /// The standard output, or `/dev/null`.
    Discarded,
}

/// An option with its letter, its long name and its value.
type KnownOption = (Option<char>, &'static str, Value);

const CURL_OPTIONS: &[KnownOption] = &[
    (Some('f'), "fail", Value::None),
    (Some('s'), "silent", Value::None),
    (Some('S'), "show-error", Value::None),
    (Some('k'), "insecure", Value::None),
    (Some('L'), "location", Value::None),
    (Some('o'), "output", Value::Discarded),
    (Some('m'), "max-time", Value::Number),
    (None, "connect-timeout", Value::Number),
];

const WGET_OPTIONS: &[KnownOption] = &[
    (Some('q'), "quiet", Value::None),
    (None, "no-verbose", Value::None),
    (None, "no-check-certificate", Value::None),
    (None, "spider", Value::None),
    (Some('O'), "output-document", Value::Discarded),
    (Some('t'), "tries", Value::Number),
    (Some('T'), "timeout", Value::Number),
];

const NC_OPTIONS: &[KnownOption] = &[
    (Some('z'), "zero", Value::None),
    (Some('v'), "verbose", Value::None),
    (Some('w'), "wait", Value::Number),
];

/// The ends of a shell command that do not change whether it succeeds.
const NEUTRAL_ENDS: [&str; 7] =
    ["|| exit 1", "|| false", "2>&1", "2>/dev/null", "2> /dev/null", ">/dev/null", "> /dev/null"];

impl LocalRequest {
    /// The request of a check, if its command does nothing else.
    pub(super) fn of(test: &HealthTest) -> Option<Self> {
        let words: Vec<&str> = match test {
            HealthTest::Command(words) => words.iter().map(String::as_str).collect(),
            HealthTest::Shell(line) => shell_words(line)?,
            HealthTest::Disabled | HealthTest::Http(_) | HealthTest::Tcp(_) => return None,
        };
        let (program, arguments) = words.split_first()?;
        let in_system_path = program.strip_prefix("/usr/bin/").or(program.strip_prefix("/bin/"));
        match in_system_path.unwrap_or(program) {
            "curl" => {
                let (options, operands) = parse_arguments(arguments, CURL_OPTIONS)?;
                Self::of_url(&operands, !options.contains(&"location"), true)
            }
            "wget" => {
                let (options, operands) = parse_arguments(arguments, WGET_OPTIONS)?;
                let reads_body = !options.contains(&"spider");
                // Otherwise it writes a file.
                let discards_body = !reads_body || options.contains(&"output-document");
                if discards_body { Self::of_url(&operands, false, reads_body) } else { None }
            }
            "nc" => {
                let (options, operands) = parse_arguments(arguments, NC_OPTIONS)?;
                let [host, port] = operands[..] else { return None };
                let addresses = loopback_addresses(host)?;
                let port = port.parse().ok()?;
                options.contains(&"zero").then_some(Self { addresses, port, http: None })
            }
            _ => None,
        }
    }

    fn of_url(operands: &[&str], accepts_redirect: bool, reads_body: bool) -> Option<Self> {
        let [url] = operands else { return None };
        let url = url.strip_prefix("http://").unwrap_or(url);
        let url: Uri = format!("http://{url}").parse().ok()?;
        let host = url.host()?;
        let port = url.port_u16();
        let path = url.path_and_query()?.clone();
        // curl expands brackets and braces, and both programs resolve dot segments.
        let is_literal = !path.as_str().contains(['[', '{']) && !path.as_str().contains("/.");
        let authority = port.map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
        // Credentials and invalid ports are only in the URL's own authority.
        if !is_literal || url.authority()?.as_str() != authority {
            return None;
        }
        let addresses = loopback_addresses(host)?;
        let port = port.unwrap_or(80);
        let host = if port == 80 { host.to_owned() } else { authority };
        let http = HttpRequest { host, path, accepts_redirect, reads_body };
        Some(Self { addresses, port, http: Some(http) })
    }
}

fn loopback_addresses(host: &str) -> Option<Vec<IpAddr>> {
    let v4 = Ipv4Addr::LOCALHOST.into();
    let v6 = Ipv6Addr::LOCALHOST.into();
    match host {
        "localhost" => Some(vec![v4, v6]),
        "127.0.0.1" | "0.0.0.0" => Some(vec![v4]),
        "[::1]" | "::1" => Some(vec![v6]),
        _ => None,
    }
}

/// The words of a shell command, if the shell would only split it at spaces and remove quotes around whole words.
fn shell_words(line: &str) -> Option<Vec<&str>> {
    let mut line = line.trim();
    while let Some(rest) =
        NEUTRAL_ENDS.iter().find_map(|end| line.strip_suffix(end)?.strip_suffix(' '))
    {
        line = rest.trim_end_matches(' ');
    }
    let words = line.split(' ').filter(|word| !word.is_empty()).map(|word| {
        let quoted = ['"', '\''].map(|quote| word.strip_prefix(quote)?.strip_suffix(quote));
        let (word, symbols) = match quoted {
            [Some(word), _] | [_, Some(word)] => (word, "-_./:=?%,+&[]"),
            [None, None] => (word, "-_./:=?%,+"),
        };
        word.chars()
            .all(|letter| letter.is_ascii_alphanumeric() || symbols.contains(letter))
            .then_some(word)
    });
    words.collect()
}

/// Returns the long names of the options, and the other arguments. `None` if an option or its value is not known.
fn parse_arguments<'a>(
    arguments: &[&'a str],
    known: &[KnownOption],
) -> Option<(Vec<&'static str>, Vec<&'a str>)> {
    let mut options = vec![];
    let mut operands = vec![];
    // The only short option of wget with two letters.
    let mut arguments =
        arguments.iter().map(|&word| if word == "-nv" { "--no-verbose" } else { word });
    while let Some(argument) = arguments.next() {
        if let Some(long) = argument.strip_prefix("--") {
            let (name, attached) = long.split_once('=').map_or((long, None), |(a, b)| (a, Some(b)));
            let &(_, name, value) = known.iter().find(|(_, other, _)| *other == name)?;
            if !value.accepts(attached, &mut arguments) {
                return None;
            }
            options.push(name);
        } else if let Some(mut letters) = argument.strip_prefix('-') {
            while let Some(letter) = letters.chars().next() {
                let &(_, name, value) = known.iter().find(|(other, ..)| *other == Some(letter))?;
                letters = letters.strip_prefix(letter)?;
                let attached =
                    (!matches!(value, Value::None)).then(|| std::mem::take(&mut letters));
                let attached = attached.filter(|text| !text.is_empty());
                if !value.accepts(attached, &mut arguments) {
                    return None;
                }
                options.push(name);
            }
        } else {
            operands.push(argument);
        }
    }
    Some((options, operands))
}

impl Value {
    /// Checks an option's value, which is attached to it or is the next argument.
    fn accepts<'a>(
        self,
        attached: Option<&'a str>,
        rest: &mut impl Iterator<Item = &'a str>,
    ) -> bool {
        let mut text = || attached.or_else(|| rest.next());
        match self {
            Self::None => attached.is_none(),
            Self::Number => text().is_some_and(|text| text.parse().is_ok_and(|n: u32| n != 0)),
            Self::Discarded => matches!(text(), Some("-" | "/dev/null")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The request of a shell command, as `ADDRESSES PORT HOST PATH`.
    fn request(line: &str) -> Option<String> {
        let LocalRequest { addresses, port, http } =
            LocalRequest::of(&HealthTest::Shell(line.to_owned()))?;
        let http = http.map(|http| format!(" {} {}", http.host, http.path)).unwrap_or_default();
        Some(format!("{addresses:?} {port}{http}"))
    }

    #[test]
    fn the_usual_forms_are_recognised() {
        for (line, expected) in [
            ("curl -f http://localhost/ || exit 1", "[127.0.0.1, ::1] 80 localhost /"),
            ("curl -fsSo /dev/null 127.0.0.1:81/up?a=1", "[127.0.0.1] 81 127.0.0.1:81 /up?a=1"),
            (
                "/usr/bin/curl --fail -m2 'http://[::1]:80/?a&b' >/dev/null 2>&1",
                "[::1] 80 [::1] /?a&b",
            ),
            ("curl http://0.0.0.0:3000", "[127.0.0.1] 3000 0.0.0.0:3000 /"),
            ("wget -nv -t1 --spider \"http://127.0.0.1:8/\"", "[127.0.0.1] 8 127.0.0.1:8 /"),
            ("wget --no-verbose --tries=1 --spider 127.0.0.1/a", "[127.0.0.1] 80 127.0.0.1 /a"),
            ("wget -qO- http://127.0.0.1/", "[127.0.0.1] 80 127.0.0.1 /"),
            ("wget http://127.0.0.1/ -qO /dev/null", "[127.0.0.1] 80 127.0.0.1 /"),
            ("nc -zv -w 2 localhost 9092", "[127.0.0.1, ::1] 9092"),
        ] {
            assert_eq!(request(line).as_deref(), Some(expected), "{line}");
        }
    }

    #[test]
    fn a_command_that_does_anything_else_is_not_recognised() {
        for line in [
            "",
            "curl",
            "./curl -f localhost",
            "curl -f http://db/",
            "curl -f http://localhost.example.com/",
            "curl -f http://localhost@db/",
            "curl -f http://user:secret@localhost/",
            "curl -f http://localhost:99999/",
            "curl -f https://localhost/",
            "curl -f ftp://localhost/",
            "curl -f localhost:$PORT",
            "curl -f \"localhost/$NAME\"",
            "curl -f localhost/a localhost/b",
            "curl -f 'localhost/[1-2]'",
            "curl -f localhost/a/../b",
            "curl -f localhost/?a&b",
            "curl -fI localhost",
            "curl -f -X POST localhost",
            "curl -f -o /tmp/seen localhost",
            "curl -f -m 0.1 localhost",
            "curl -f localhost -m",
            "curl -f localhost | grep ok",
            "curl -f localhost && test -e /ready",
            "curl -f localhost; false",
            "curl -f localhost\nfalse",
            "curl -f localhost || true",
            "curl -f localhost > /tmp/seen",
            "! curl -f localhost",
            "wget -q localhost",
            "wget --spider=no localhost",
            "nc localhost 80",
            "nc -zu localhost 53",
            "nc -z localhost 80-90",
        ] {
            assert_eq!(request(line), None, "{line}");
        }
    }

    #[test]
    fn a_redirect_is_a_success_only_for_a_command_that_does_not_follow_it() {
        for (words, expected) in [("curl -f", true), ("curl -fL", false), ("wget --spider", false)]
        {
            let command = words.split(' ').chain(["localhost"]).map(str::to_owned).collect();
            let http = LocalRequest::of(&HealthTest::Command(command)).unwrap().http.unwrap();
            assert_eq!(http.accepts_redirect, expected, "{words}");
        }
    }
}
