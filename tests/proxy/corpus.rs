//! Malformed and ambiguous requests, with the status that the proxy answers and that of nginx 1.22.
//! `cargo bench --bench http malformed` sends them to both.

pub(crate) struct Case {
    pub(crate) name: &'static str,
    pub(crate) request: String,
    pub(crate) fizz: u16,
    #[allow(dead_code, reason = "only the bench runs nginx")]
    pub(crate) nginx: u16,
}

/// Each request asks the server to close the connection.
pub(crate) fn cases() -> Vec<Case> {
    const CLOSE: &str = "connection: close\r\n";
    const CHUNKED: &str = "transfer-encoding: chunked\r\n";
    const LENGTH: &str = "content-length: 5\r\n";
    const END: &str = "0\r\n\r\n";
    let line = |line: &str| format!("{line}\r\nhost: site.test\r\n{CLOSE}\r\n");
    let hosts = |hosts: &str| format!("GET / HTTP/1.1\r\n{hosts}{CLOSE}\r\n");
    let post = |headers: &[&str], body: &str| {
        format!("POST / HTTP/1.1\r\nhost: site.test\r\n{CLOSE}{}\r\n{body}", headers.concat())
    };
    let header = |header: &str| post(&[header, "\r\n"], "");
    let chunks = |body: &str| post(&[CHUNKED], body);
    let long = "a".repeat(70_000);
    let cases = [
        // RFC 9112, section 6.1, allows this: the length is dropped, the body is framed anew, and the connection is closed.
        ("length and chunked", post(&[LENGTH, CHUNKED], END), 200, 400),
        ("chunked and length", post(&[CHUNKED, LENGTH], END), 200, 400),
        ("two equal lengths", post(&[LENGTH, LENGTH], END), 200, 400),
        ("two different lengths", post(&[LENGTH, "content-length: 0\r\n"], END), 400, 400),
        ("a list as length", post(&["content-length: 5, 0\r\n"], END), 400, 400),
        ("a signed length", post(&["content-length: +5\r\n"], END), 400, 400),
        ("an overflowing length", header("content-length: 18446744073709551621"), 400, 400),
        ("chunked twice", post(&[CHUNKED, CHUNKED], END), 501, 400),
        ("gzip and chunked", post(&["transfer-encoding: gzip, chunked\r\n"], END), 501, 501),
        ("an unknown coding", post(&["transfer-encoding: xchunked\r\n"], END), 400, 501),
        ("chunked in HTTP/1.0", chunks(END).replace("HTTP/1.1", "HTTP/1.0"), 400, 400),
        ("a chunk size with 0x", chunks("0x1\r\na\r\n0\r\n\r\n"), 400, 400),
        ("a negative chunk size", chunks("-1\r\na\r\n0\r\n\r\n"), 400, 400),
        ("an overflowing chunk size", chunks("10000000000000001\r\na\r\n0\r\n\r\n"), 400, 400),
        ("a chunk beyond its size", chunks("1\r\nabc\r\n0\r\n\r\n"), 400, 400),
        ("a bare LF after a chunk size", chunks("1\na\r\n0\r\n\r\n"), 400, 200),
        ("a bare LF in a chunk extension", chunks("1;x\na\r\n0\r\n\r\n"), 400, 200),
        ("a folded header", header("a: b\r\n c"), 400, 400),
        ("a space before the colon", post(&["transfer-encoding : chunked\r\n"], END), 400, 400),
        ("a header without a name", header(": b"), 400, 400),
        ("NUL in a header", header("a: b\0c"), 400, 400),
        ("a bare CR in a header", header("a: b\rc"), 400, 400),
        ("a header of 70 kB", header(&format!("a: {long}")), 431, 400),
        ("200 headers", post(&["a: b\r\n"; 200], ""), 431, 200),
        ("no host", hosts(""), 400, 400),
        ("two hosts", hosts("host: site.test\r\nhost: other.test\r\n"), 400, 400),
        ("a path in the host", hosts("host: site.test/a\r\n"), 400, 400),
        ("a user in the host", hosts("host: a@site.test\r\n"), 400, 404),
        ("an absolute target", line("GET http://site.test HTTP/1.1"), 200, 200),
        ("an absolute target of another host", line("GET http://other.test/ HTTP/1.1"), 404, 404),
        ("a relative target", line("GET a HTTP/1.1"), 400, 400),
        ("a path above the root", line("GET /../a HTTP/1.1"), 400, 400),
        ("an escaped NUL in the path", line("GET /%00 HTTP/1.1"), 400, 400),
        ("an invalid escape in the path", line("GET /%zz HTTP/1.1"), 400, 400),
        ("a space in the path", line("GET /a b HTTP/1.1"), 400, 400),
        ("a path of 70 kB", line(&format!("GET /{long} HTTP/1.1")), 431, 414),
        ("CONNECT", line("CONNECT site.test:80 HTTP/1.1"), 405, 400),
        ("OPTIONS *", line("OPTIONS * HTTP/1.1"), 400, 400),
        ("HTTP/3.0", line("GET / HTTP/3.0"), 400, 505),
    ];
    cases.map(|(name, request, fizz, nginx)| Case { name, request, fizz, nginx }).into()
}

/// The status of a response, or 0 if there is none.
pub(crate) fn status(response: &str) -> u16 {
    response.get(9..12).and_then(|status| status.parse().ok()).unwrap_or(0)
}
