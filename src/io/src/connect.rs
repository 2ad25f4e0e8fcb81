//! Connections and HTTP requests to servers outside the cluster. Every such request is sent here, so that it honours
//! the [`Proxies`].

use std::{error::Error, io, time::Duration};

use hyper::{
    Request, Response, StatusCode, Uri,
    body::{Body, Bytes},
    header::{HOST, PROXY_AUTHORIZATION},
};
use hyper_util::client::{
    legacy::connect::{HttpConnector, proxy::Tunnel},
    proxy::matcher::Intercept,
};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, rustls::pki_types::ServerName};
use tower::ServiceExt;

use crate::{
    http_client::{self, ResponseBody},
    proxies::Proxies,
};

/// How long all addresses of one family may take together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);

type AnyError = Box<dyn Error + Send + Sync>;

/// A proxy could not be reached, or has refused a request.
#[derive(Debug, thiserror::Error)]
#[error("through the proxy {url}")]
struct ProxyError {
    /// It has no credentials.
    url: Uri,
    source: AnyError,
}

impl ProxyError {
    fn new(proxy: &Intercept, source: impl Into<AnyError>) -> Self {
        Self { url: proxy.uri().clone(), source: source.into() }
    }
}

/// Connects directly to the host of a URL, for a protocol other than HTTP. If a host has IPv6 and IPv4 addresses, both
/// families are tried in parallel (RFC 8305).
pub async fn connect(uri: &Uri) -> Result<TcpStream, AnyError> {
    Ok(connector().oneshot(uri.clone()).await?.into_inner())
}

/// Sends a request to the server in its URL, on a new connection. `tls` is for an `https://` URL.
pub async fn send_to_url<B>(
    mut request: Request<B>,
    tls: Option<&TlsConnector>,
    proxies: &Proxies,
) -> Result<Response<ResponseBody>, AnyError>
where
    B: Body<Data = Bytes, Error: Into<AnyError>> + Send + 'static,
{
    let uri = request.uri().clone();
    let authority = uri.authority().ok_or_else(|| invalid_input("the URL has no host"))?;
    request.headers_mut().insert(HOST, authority.as_str().parse()?);
    let is_encrypted = uri.scheme_str() == Some("https");
    let stream = match proxies.for_url(&uri)? {
        None => connect(&uri).await?,
        Some(proxy) if is_encrypted => tunnel(&uri, &proxy).await?,
        Some(proxy) => return Ok(forward(request, &proxy).await?),
    };
    *request.uri_mut() = uri.path_and_query().map_or("/", |path| path.as_str()).parse()?;
    if !is_encrypted {
        return Ok(http_client::send(stream, request).await?);
    }
    let name = ServerName::try_from(authority.host().trim_matches(['[', ']']).to_owned())
        .map_err(invalid_input)?;
    let tls = tls.ok_or_else(|| invalid_input("no certificate authority is trusted"))?;
    Ok(http_client::send(tls.connect(name, stream).await?, request).await?)
}

/// Has a proxy open a connection to the host of an `https://` URL (RFC 9110, section 9.3.6).
async fn tunnel(uri: &Uri, proxy: &Intercept) -> Result<TcpStream, ProxyError> {
    let mut tunnel = Tunnel::new(proxy.uri().clone(), connector());
    if let Some(credentials) = proxy.basic_auth() {
        tunnel = tunnel.with_auth(credentials.clone());
    }
    let stream = tunnel.oneshot(uri.clone()).await;
    Ok(stream.map_err(|error| ProxyError::new(proxy, error))?.into_inner())
}

/// Sends a request with its whole URL to a proxy (RFC 9112, section 3.2.2). Most proxies tunnel only to port 443.
async fn forward<B>(
    mut request: Request<B>,
    proxy: &Intercept,
) -> Result<Response<ResponseBody>, ProxyError>
where
    B: Body<Data = Bytes, Error: Into<AnyError>> + Send + 'static,
{
    if let Some(credentials) = proxy.basic_auth() {
        request.headers_mut().insert(PROXY_AUTHORIZATION, credentials.clone());
    }
    let stream = connect(proxy.uri()).await.map_err(|error| ProxyError::new(proxy, error))?;
    let response = http_client::send(stream, request).await;
    let response = response.map_err(|error| ProxyError::new(proxy, error))?;
    if response.status() == StatusCode::PROXY_AUTHENTICATION_REQUIRED {
        return Err(ProxyError::new(proxy, "proxy authorization required"));
    }
    Ok(response)
}

fn connector() -> HttpConnector {
    let mut connector = HttpConnector::new();
    connector.enforce_http(false);
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
    connector
}

fn invalid_input(why: impl Into<AnyError>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, why)
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::*;
    use crate::proxies::tests::proxies;

    /// Requests a URL while a server, which is also the proxy, answers once with a status. `SERVER` in the URL stands
    /// for its address. Returns the head of the request that it got, and the client's result.
    async fn exchange(url: &str, status: &str) -> (String, Result<StatusCode, String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let proxy = format!("http://ann:secret@{address}");
        let proxies = proxies(&[("HTTP_PROXY", &proxy), ("HTTPS_PROXY", &proxy)]);
        let serve = async {
            let mut stream = listener.accept().await.unwrap().0;
            let mut head = vec![];
            while !head.ends_with(b"\r\n\r\n") {
                head.push(stream.read_u8().await.unwrap());
            }
            stream.write_all(format!("HTTP/1.1 {status}\r\n\r\n").as_bytes()).await.unwrap();
            String::from_utf8(head).unwrap()
        };
        let request = Request::get(url.replace("SERVER", &address)).body(String::new()).unwrap();
        let (head, result) = tokio::join!(serve, send_to_url(request, None, &proxies));
        let result = result.map(|response| response.status()).map_err(|error| {
            format!("{error}: {}", error.source().unwrap()).replace(&address, "SERVER")
        });
        (head, result)
    }

    const CREDENTIALS: &str = "Basic YW5uOnNlY3JldA==";

    #[tokio::test]
    async fn a_proxy_gets_a_plain_request_with_its_whole_url() {
        let (head, result) = exchange("http://a.test:81/b?c", "204 No Content").await;
        assert!(head.starts_with("GET http://a.test:81/b?c HTTP/1.1\r\n"), "{head}");
        assert!(head.contains("host: a.test:81\r\n") && head.contains(CREDENTIALS), "{head}");
        assert_eq!(result, Ok(StatusCode::NO_CONTENT));
    }

    #[tokio::test]
    async fn a_proxy_learns_only_the_host_of_an_encrypted_request() {
        let (head, _) = exchange("https://a.test/hidden", "403 Forbidden").await;
        assert!(head.starts_with("CONNECT a.test:443 ") && head.contains(CREDENTIALS), "{head}");
        assert!(!head.contains("hidden"), "{head}");
    }

    #[tokio::test]
    async fn a_refusal_names_the_proxy_without_its_password() {
        for url in ["http://a.test", "https://a.test"] {
            let why = exchange(url, "407 Proxy Authentication Required").await.1.unwrap_err();
            assert!(why.starts_with("through the proxy http://SERVER/: "), "{why}");
            assert!(why.ends_with("proxy authorization required"), "{why}");
        }
    }

    #[tokio::test]
    async fn a_server_that_is_reached_directly_gets_no_credentials_of_the_proxy() {
        let (head, result) = exchange("http://SERVER/b?c", "204 No Content").await;
        assert!(head.starts_with("GET /b?c HTTP/1.1\r\n") && !head.contains(CREDENTIALS), "{head}");
        assert_eq!(result, Ok(StatusCode::NO_CONTENT));
    }
}
