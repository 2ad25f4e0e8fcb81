//! AWS's credentials, and its Signature Version 4 for requests to Route 53.

use hyper::{
    header::{AUTHORIZATION, HOST},
    http::request::Builder,
};
use jiff::Timestamp;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::{digest, hmac};
use zeroize::Zeroizing;

use crate::{DnsError, http::is_token};

/// The region, the service and a constant. Route 53 is global, and its requests are signed for this region.
const SCOPE: &str = "us-east-1/route53/aws4_request";

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

pub(crate) struct AccessKey {
    id: String,
    secret: Zeroizing<String>,
    pub(crate) session_token: Option<Zeroizing<String>>,
}

impl AccessKey {
    /// Reads a credentials file with one profile, or `KEY_ID:SECRET`.
    pub(crate) fn parse(text: &str) -> Result<Self, DnsError> {
        let setting = |name: &str| {
            let mut settings = text.lines().filter_map(|line| line.split_once('='));
            settings.find(|(key, _)| key.trim().eq_ignore_ascii_case(name)).map(|it| it.1.trim())
        };
        let profile_count = text.lines().filter(|line| line.trim_start().starts_with('[')).count();
        let session_token = setting("aws_session_token");
        let pair = setting("aws_access_key_id").zip(setting("aws_secret_access_key"));
        let (id, secret) = pair.or_else(|| text.split_once(':')).unwrap_or_default();
        if profile_count > 1 || ![id, secret].into_iter().chain(session_token).all(is_token) {
            return Err(DnsError::invalid(
                "expected KEY_ID:SECRET, or an AWS credentials file with one profile that has \
                 aws_access_key_id and aws_secret_access_key",
            ));
        }
        let own = |text: &str| Zeroizing::new(text.to_owned());
        Ok(Self { id: id.to_owned(), secret: own(secret), session_token: session_token.map(own) })
    }

    /// Signs a request that has a `Host` header, a path that needs no encoding, and a query from [`query`].
    pub(crate) fn sign(&self, mut request: Builder, body: &str, now: Timestamp) -> Builder {
        let time = now.strftime("%Y%m%dT%H%M%SZ").to_string();
        let scope = format!("{}/{SCOPE}", now.strftime("%Y%m%d"));
        let mut names = vec![HOST.as_str(), "x-amz-date"];
        request = request.header("x-amz-date", &time);
        if let Some(token) = &self.session_token {
            names.push("x-amz-security-token");
            request = request.header("x-amz-security-token", token.as_str());
        }
        // An invalid request reports its error when it is sent.
        let Some(((method, uri), headers)) =
            request.method_ref().zip(request.uri_ref()).zip(request.headers_ref())
        else {
            return request;
        };
        let value = |name| headers.get(name).and_then(|it| it.to_str().ok()).unwrap_or_default();
        let lines: String = names.iter().map(|name| format!("{name}:{}\n", value(*name))).collect();
        let names = names.join(";");
        let query = uri.query().unwrap_or_default();
        let canonical = [method.as_str(), uri.path(), query, &lines, &names, &sha256(body)];
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", sha256(&canonical.join("\n")));
        let secret = Zeroizing::new([b"AWS4", self.secret.as_bytes()].concat());
        let signature = scope.split('/').chain([text.as_str()]).fold(secret, |key, part| {
            let key = hmac::Key::new(hmac::HMAC_SHA256, &key);
            Zeroizing::new(hmac::sign(&key, part.as_bytes()).as_ref().to_vec())
        });
        let authorization = format!(
            "AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={names}, Signature={}",
            self.id,
            hex::encode(signature)
        );
        request.header(AUTHORIZATION, authorization)
    }
}

/// A query in the canonical form that is signed. Parameters without a value are left out.
pub(crate) fn query(parameters: &[(&str, Option<&str>)]) -> String {
    let mut pairs: Vec<String> = parameters
        .iter()
        .filter_map(|&(name, value)| {
            Some(format!("{name}={}", utf8_percent_encode(value?, RESERVED)))
        })
        .collect();
    pairs.sort();
    pairs.join("&")
}

fn sha256(text: &str) -> String {
    hex::encode(digest::digest(&digest::SHA256, text.as_bytes()))
}

#[cfg(test)]
mod tests {
    use hyper::Request;

    use super::*;

    fn authorization(credentials: &str, request: Builder, body: &str) -> String {
        let request = request.header(HOST, "route53.amazonaws.com");
        let now = "2026-01-02T03:04:05Z".parse().unwrap();
        let request = AccessKey::parse(credentials).unwrap().sign(request, body, now);
        request.headers_ref().unwrap()[AUTHORIZATION].to_str().unwrap().to_owned()
    }

    /// The expected signatures come from botocore 1.45.10.
    #[test]
    fn signatures_equal_those_of_the_aws_sdk() {
        let query = query(&[
            ("name", Some(r"\052.example.com.")),
            ("type", Some("A")),
            ("identifier", Some("a b/c~")),
            ("maxitems", Some("300")),
            ("absent", None),
        ]);
        let list = Request::get(format!("/2013-04-01/hostedzone/Z1/rrset?{query}"));
        assert_eq!(
            authorization("AKIDEXAMPLE:secret/key", list, ""),
            "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20260102/us-east-1/route53/aws4_request, \
             SignedHeaders=host;x-amz-date, \
             Signature=764ab7405214dc9f53d33fb582c4355568d075aeb1a8d03c237f9f7a98604a05"
        );
        let file = "# a: b\r\n[dns]\r\naws_access_key_id = AKIDEXAMPLE\r\n\
                    aws_secret_access_key=secret/key\r\naws_session_token = session";
        let change = Request::post("/2013-04-01/hostedzone/Z1/rrset/");
        assert!(authorization(file, change, "<a/>").ends_with(
            "SignedHeaders=host;x-amz-date;x-amz-security-token, \
             Signature=ce6fee07b8870abac47ed53236b6996c37bc0afeb761cf291384ed133ab9af4a"
        ));
    }
}
