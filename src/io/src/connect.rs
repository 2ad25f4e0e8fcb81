//! Connections and HTTP requests to servers outside the cluster: directly, or through the proxy in `HTTPS_PROXY`.

use std::{error::Error, time::Duration};

use hyper::{
    Request, Response, Uri,
    body::{Body, Bytes},
    header::HOST,
};
use hyper_util::client::{
    legacy::connect::{HttpConnector, proxy::Tunnel},
    proxy::matcher::Matcher,
};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, rustls::pki_types::ServerName};
use tower::ServiceExt;

use crate::http_client::{self, ResponseBody};

/// How long all addresses of one family may take together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);

/// Connects to the host of a URL. If a host has IPv6 and IPv4 addresses, both families are tried in parallel (RFC 8305).
pub async fn connect(
    uri: &Uri,
    proxies: &Matcher,
) -> Result<TcpStream, Box<dyn Error + Send + Sync>> {
    let mut connector = HttpConnector::new();
    connector.enforce_http(false);
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
    let Some(proxy) = proxies.intercept(uri) else {
        return Ok(connector.oneshot(uri.clone()).await?.into_inner());
    };
    if proxy.uri().scheme_str() != Some("http") {
        return Err("the daemon's `HTTPS_PROXY` is not an `http://` URL".into());
    }
    let mut tunnel = Tunnel::new(proxy.uri().clone(), connector);
    if let Some(credentials) = proxy.basic_auth() {
        tunnel = tunnel.with_auth(credentials.clone());
    }
    let stream = tunnel.oneshot(uri.clone()).await;
    Ok(stream.map_err(|error| format!("through the proxy {}: {error}", proxy.uri()))?.into_inner())
}

/// Sends a request to the server in its URL, on a new connection. `tls` is for an `https://` URL.
#[doc(hidden)]
pub async fn send_to_url<B>(
    mut request: Request<B>,
    tls: Option<&TlsConnector>,
) -> Result<Response<ResponseBody>, Box<dyn Error + Send + Sync>>
where
    B: Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    let uri = request.uri().clone();
    let authority = uri.authority().ok_or("the URL has no host")?;
    request.headers_mut().insert(HOST, authority.as_str().parse()?);
    *request.uri_mut() = uri.path_and_query().map_or("/", |path| path.as_str()).parse()?;
    if uri.scheme_str() != Some("https") {
        // Proxies tunnel only HTTPS. A server without it is in the local network.
        return Ok(
            http_client::send(connect(&uri, &Matcher::builder().build()).await?, request).await?
        );
    }
    let name = ServerName::try_from(authority.host().trim_matches(['[', ']']).to_owned())?;
    let tls = tls.ok_or("no certificate authority is trusted")?;
    let stream = tls.connect(name, connect(&uri, &Matcher::from_env()).await?).await?;
    Ok(http_client::send(stream, request).await?)
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::*;

    #[tokio::test]
    async fn a_proxy_gets_the_connection_unless_the_host_is_exempt() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let proxies = Matcher::builder()
            .https(format!("http://ann:secret@{address}"))
            .no("127.0.0.1")
            .build();
        let proxy = async {
            let mut stream = listener.accept().await.unwrap().0;
            let mut head = vec![];
            while !head.ends_with(b"\r\n\r\n") {
                head.push(stream.read_u8().await.unwrap());
            }
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
            String::from_utf8(head).unwrap()
        };
        let uri = Uri::from_static("https://ca.invalid/directory");
        let (stream, head) = tokio::join!(connect(&uri, &proxies), proxy);
        assert_eq!(stream.unwrap().peer_addr().unwrap(), address);
        assert!(
            head.starts_with("CONNECT ca.invalid:443 ") && head.contains("Basic YW5uOnNlY3JldA=="),
            "{head}"
        );
        // Nothing answers now, so a request for a tunnel would not return.
        connect(&format!("https://{address}/").parse().unwrap(), &proxies).await.unwrap();
    }
}
