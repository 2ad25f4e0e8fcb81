//! Single requests of the distribution protocol, sent with curl to our registry and to Debian's `docker-registry`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::{Read, Write},
    net::TcpStream,
    os::unix::net::UnixStream,
    process::{Child, Command, Stdio},
    time::Duration,
};

use fizz_registry::Digest;
use serde_json::{Value, json};

use super::{CREDENTIALS, PASSWORD, Server, run};
use crate::wait::{TIMEOUT, poll_until};

const OCI_MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const OCI_INDEX: &str = "application/vnd.oci.image.index.v1+json";
const DOCKER_MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";
const DOCKER_INDEX: &str = "application/vnd.docker.distribution.manifest.list.v2+json";

const CONFIG: &[u8] = br#"{"os":"linux","architecture":"amd64"}"#;

/// What clients read from a response.
#[derive(Debug, PartialEq)]
struct Answer {
    status: u16,
    headers: BTreeMap<String, String>,
    /// The content of a success, or the code of an error.
    body: String,
}

/// A client that records its requests and their answers.
struct Client {
    /// The arguments by which curl reaches the registry.
    target: Vec<String>,
    origin: String,
    credentials: &'static str,
    body_file: String,
    /// The last `Location` of an upload.
    upload: String,
    log: Vec<(String, Answer)>,
}

impl Client {
    fn new(server: &Server) -> Self {
        Self {
            target: Vec::new(),
            origin: format!("http://{}", server.address),
            credentials: CREDENTIALS,
            body_file: server.path("body"),
            upload: String::new(),
            log: Vec::new(),
        }
    }

    /// Sends a request, and returns its status. A path may start with `UPLOAD`, followed by a query.
    fn send(&mut self, method: &str, path: &str, headers: &[&str], body: &[u8]) -> u16 {
        let target = match path.strip_prefix("UPLOAD") {
            Some(query) if self.upload.contains('?') => {
                self.upload.clone() + &query.replace('?', "&")
            }
            Some(query) => self.upload.clone() + query,
            None => format!("/v2/{path}"),
        };
        let mut curl = Command::new("curl");
        curl.args(["-sSi", "-H", "Expect:"]).args(&self.target).arg(self.origin.clone() + &target);
        curl.args(["-u", self.credentials].iter().filter(|_| !self.credentials.is_empty()));
        let accepted = [OCI_MANIFEST, OCI_INDEX, DOCKER_MANIFEST, DOCKER_INDEX].join(", ");
        curl.args(["-H", &format!("Accept: {accepted}")]);
        curl.args(headers.iter().flat_map(|header| ["-H", header]));
        if !headers.iter().any(|header| header.starts_with("Content-Type")) {
            curl.args(["-H", "Content-Type: application/octet-stream"]);
        }
        fs::write(&self.body_file, body).unwrap();
        match method {
            "HEAD" => curl.arg("-I"),
            "GET" | "DELETE" => curl.args(["-X", method]),
            _ => curl.args(["-X", method, "--data-binary", &format!("@{}", self.body_file)]),
        };
        let answer = self.parse(&String::from_utf8(run(&mut curl)).unwrap());
        let status = answer.status;
        self.log.push((format!("{method} {path} {headers:?}"), answer));
        status
    }

    fn parse(&mut self, response: &str) -> Answer {
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        let status: u16 = head.split(' ').nth(1).unwrap().parse().unwrap();
        let mut headers = BTreeMap::new();
        for (name, value) in head.lines().filter_map(|line| line.split_once(": ")) {
            let (name, value) = (name.to_lowercase(), value.trim_start_matches(&self.origin));
            let value = match name.as_str() {
                "location" if value.contains("/uploads/") => {
                    value.clone_into(&mut self.upload);
                    value.split("/uploads/").next().unwrap()
                }
                "docker-upload-uuid" => "",
                "www-authenticate" | "docker-distribution-api-version" | "content-range" => value,
                "location"
                | "range"
                | "accept-ranges"
                | "etag"
                | "docker-content-digest"
                | "content-type"
                | "content-length"
                    if status < 300 && status != 204 || name == "range" =>
                {
                    value
                }
                _ => continue,
            };
            headers.insert(name, value.to_owned());
        }
        let code =
            serde_json::from_str::<Value>(body).map(|body| body["errors"][0]["code"].clone());
        let body =
            if status < 300 { body.to_owned() } else { code.unwrap_or_default().to_string() };
        Answer { status, headers, body }
    }

    fn get(&mut self, path: &str) -> u16 {
        self.send("HEAD", path, &[], b"");
        self.send("GET", path, &[], b"")
    }

    fn start_upload(&mut self) {
        self.send("POST", "team/app/blobs/uploads/", &[], b"");
    }

    /// Uploads a blob in one request, as containerd does.
    fn put_blob(&mut self, bytes: &[u8]) -> u16 {
        self.start_upload();
        self.send("PUT", &format!("UPLOAD?digest={}", Digest::of(bytes)), &[], bytes)
    }

    fn put_manifest(&mut self, reference: &str, media_type: &str, document: &str) -> u16 {
        let (path, header) =
            (format!("team/app/manifests/{reference}"), format!("Content-Type: {media_type}"));
        self.send("PUT", &path, &[&header], document.as_bytes())
    }

    fn last_body(&self) -> &str {
        &self.log.last().unwrap().1.body
    }
}

fn descriptor(media_type: &str, bytes: &[u8]) -> Value {
    json!({ "mediaType": media_type, "digest": Digest::of(bytes), "size": bytes.len() })
}

fn manifest(media_type: &str, layer: &[u8]) -> String {
    let config = descriptor("application/vnd.oci.image.config.v1+json", CONFIG);
    let layers = [descriptor("application/vnd.oci.image.layer.v1.tar+gzip", layer)];
    json!({ "schemaVersion": 2, "mediaType": media_type, "config": config, "layers": layers })
        .to_string()
}

fn request_logins(client: &mut Client) {
    for credentials in ["", "fizz:wrong", "other:pass:word", CREDENTIALS] {
        client.credentials = credentials;
        client.send("GET", "", &[], b"");
        client.get("team/app/manifests/unknown");
        client.start_upload();
    }
}

fn request_blobs(client: &mut Client) {
    let digest = Digest::of(b"0123456789");
    let (blob, finish) = (format!("team/app/blobs/{digest}"), format!("UPLOAD?digest={digest}"));
    client.get(&blob);
    // As a stream, as Docker and Podman do.
    client.start_upload();
    client.send("PATCH", "UPLOAD", &["Transfer-Encoding: chunked"], b"0123456789");
    client.send("PUT", &finish.replace(':', "%3A"), &[], b"");
    // In chunks, the last with the digest.
    client.start_upload();
    client.send("PATCH", "UPLOAD", &["Content-Range: 0-3"], b"0123");
    client.send("PATCH", "UPLOAD", &["Content-Range: 4-6"], b"456");
    client.send("GET", "UPLOAD", &[], b"");
    client.send("PUT", &finish, &[], b"789");
    client.put_blob(CONFIG);
    client.put_blob(b"");
    client.get(&format!("team/app/blobs/{}", Digest::of(b"")));
    client.get(&blob);
    for range in ["2-", "2-4", "-3", "5-99"] {
        client.send("GET", &blob, &[&format!("Range: bytes={range}")], b"");
    }
    for mounted in [digest.clone(), Digest::of(b"unknown")] {
        client.send(
            "POST",
            &format!("other/blobs/uploads/?mount={mounted}&from=team/app"),
            &[],
            b"",
        );
    }
    client.send("DELETE", &blob, &[], b"");
    client.start_upload();
    client.send("DELETE", "UPLOAD", &[], b"");
    client.send("PATCH", "UPLOAD", &[], b"0");
    for finish in [finish.as_str(), "UPLOAD?digest=sha256:0", "UPLOAD"] {
        client.start_upload();
        client.send("PUT", finish, &[], b"other bytes");
    }
    client.get(&format!("team/app/blobs/{}", Digest::of(b"other bytes")));
}

fn request_manifests(client: &mut Client) {
    for (manifest_type, index_type) in [(OCI_MANIFEST, OCI_INDEX), (DOCKER_MANIFEST, DOCKER_INDEX)]
    {
        let document = manifest(manifest_type, b"0123456789");
        let digest = Digest::of(document.as_bytes());
        let mut child = descriptor(manifest_type, document.as_bytes());
        child["platform"] = json!({ "os": "linux", "architecture": "amd64" });
        let index = json!({ "schemaVersion": 2, "mediaType": index_type, "manifests": [child] })
            .to_string();
        client.get(&format!("team/app/manifests/{digest}"));
        client.put_manifest("early", index_type, &index);
        client.put_manifest(&digest.to_string(), manifest_type, &document);
        client.put_manifest(&digest.hex(), manifest_type, &document);
        client.put_manifest("7", index_type, &index);
        for reference in
            [digest.to_string(), digest.hex(), Digest::of(index.as_bytes()).to_string()]
        {
            client.get(&format!("team/app/manifests/{reference}"));
        }
        client.put_manifest(&Digest::of(b"other").to_string(), manifest_type, &document);
        client.put_manifest("8", manifest_type, "{");
        client.put_manifest("8", manifest_type, &manifest(manifest_type, b"absent"));
    }
}

/// Debian's registry, on a Unix socket.
struct Reference(Child);

impl Reference {
    fn start(server: &Server) -> (Self, Client) {
        let (socket, users, file) = (server.path("sock"), server.path("users"), server.path("yml"));
        fs::write(&users, format!("fizz:{}\n", bcrypt::hash(PASSWORD, 4).unwrap())).unwrap();
        let config = json!({
            "version": 0.1,
            "storage": { "filesystem": { "rootdirectory": server.path("reference") } },
            "http": { "net": "unix", "addr": socket },
            "auth": { "htpasswd": { "realm": "fizz", "path": users } },
        });
        fs::write(&file, config.to_string()).unwrap();
        let mut command = Command::new("docker-registry");
        command.args(["serve", &file]).stdout(Stdio::null()).stderr(Stdio::null());
        let reference = Self(command.spawn().unwrap());
        assert!(poll_until(|| UnixStream::connect(&socket).is_ok()));
        let (target, origin) = (vec!["--unix-socket".into(), socket], "http://localhost".into());
        (reference, Client { target, origin, ..Client::new(server) })
    }
}

impl Drop for Reference {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).ok();
    }
}

#[test]
fn the_same_requests_get_the_same_answers_as_from_docker_registry() {
    let server = Server::start();
    let (mut ours, (_reference, mut theirs)) = (Client::new(&server), Reference::start(&server));
    for client in [&mut ours, &mut theirs] {
        request_logins(client);
        request_blobs(client);
        request_manifests(client);
    }
    let pairs = ours.log.iter().zip(&theirs.log);
    let differences: Vec<String> = pairs
        .filter(|(ours, theirs)| ours != theirs)
        .map(|((request, ours), (_, theirs))| format!("{request}\n  {ours:?}\n  {theirs:?}\n"))
        .collect();
    assert!(differences.is_empty(), "{}", differences.concat());
    let statuses: BTreeSet<u16> = ours.log.iter().map(|(_, answer)| answer.status).collect();
    assert_eq!(statuses, [200, 201, 202, 204, 206, 400, 401, 404, 405].into());
}

/// The specification has these, and `docker-registry` 2.8 does not.
#[test]
fn a_blob_is_taken_in_one_post_and_a_misplaced_chunk_or_a_huge_manifest_is_refused() {
    let server = Server::start();
    let mut client = Client::new(&server);
    let digest = Digest::of(b"layer");
    assert_eq!(
        client.send("POST", &format!("a/blobs/uploads/?digest={digest}"), &[], b"layer"),
        201
    );
    assert_eq!((client.get(&format!("b/blobs/{digest}")), client.last_body()), (200, "layer"));
    assert_eq!(client.send("GET", &format!("b/blobs/{digest}"), &["Range: bytes=5-"], b""), 416);
    assert_eq!(client.get(&format!("b/manifests/{digest}")), 404);

    client.start_upload();
    assert_eq!(client.send("PATCH", "UPLOAD", &["Content-Range: 0-2"], b"lay"), 202);
    assert_eq!(client.send("PATCH", "UPLOAD", &["Content-Range: 0-2"], b"lay"), 416);
    assert_eq!(client.send("PUT", &format!("UPLOAD?digest={digest}"), &[], b"er"), 201);

    client.put_blob(CONFIG);
    let wrong_size = manifest(OCI_MANIFEST, b"layer").replace(r#""size":5"#, r#""size":6"#);
    assert_eq!(client.put_manifest("1", OCI_MANIFEST, &wrong_size), 400);
    assert_eq!(client.put_manifest("1", OCI_MANIFEST, &" ".repeat((4 << 20) + 1)), 413);
    assert_eq!(server.registry.take_pushed("1"), None);
}

#[test]
fn garbage_collection_leaves_a_push_alone_until_its_tag_is_taken() {
    let server = Server::start();
    let (mut client, keep) = (Client::new(&server), BTreeSet::new());
    let collect = || {
        let collection = server.registry.store().collect_garbage(&keep, Duration::ZERO);
        server.runtime.block_on(collection).unwrap()
    };
    let document = manifest(OCI_MANIFEST, b"layer");
    let digest = Digest::of(document.as_bytes());
    client.put_blob(CONFIG);
    client.put_blob(b"layer");
    assert_eq!(collect().bytes, 0);
    assert_eq!(client.put_manifest("first", OCI_MANIFEST, &document), 201);
    assert_eq!(collect().bytes, 0);
    assert_eq!(server.registry.take_pushed("first"), Some(digest.clone()));
    assert_eq!(server.registry.take_pushed("first"), None);

    // A second push finds its blobs present, and then the image that had them is removed.
    for blob in [CONFIG, b"layer"] {
        assert_eq!(client.get(&format!("a/blobs/{}", Digest::of(blob))), 200);
    }
    assert_eq!(collect().images, std::slice::from_ref(&digest));
    assert_eq!(client.put_manifest("second", OCI_MANIFEST, &document), 201);
    assert_eq!(server.registry.take_pushed("second"), Some(digest));
    assert_eq!(collect().bytes as usize, CONFIG.len() + 5 + document.len());
}

#[test]
fn the_start_of_a_tls_handshake_is_answered_in_plain_http() {
    let server = Server::start();
    let mut stream = TcpStream::connect(&server.address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(&[0x16, 3, 1, 2, 0, 1]).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 400"), "{response}");
}
