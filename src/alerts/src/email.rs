//! The URL of an `email` channel: a mail server, its login, and the addresses.

use http::Uri;
use lettre::Address;
use percent_encoding::percent_decode_str;
use zeroize::Zeroizing;

/// What the URL of an `email` channel looks like.
pub(crate) const FORM: &str = "smtp://USER:PASSWORD@HOST?from=ADDRESS&to=ADDRESS";

/// The words with which Microsoft 365 refuses all passwords, under the codes 5.7.139 and 5.7.30.
const PASSWORDS_DISABLED: [&str; 3] = [
    "basic authentication is disabled",
    "basic authentication is not supported",
    "smtpclientauthentication is disabled",
];

/// How the connection to a mail server is encrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MailSecurity {
    /// With TLS from its start (RFC 8314).
    Tls,
    /// After the command `STARTTLS`, which the server must offer (RFC 3207).
    StartTls,
    /// Not at all.
    None,
}

/// Where emails go. It has no `Debug`, as it is a secret.
#[non_exhaustive]
pub struct MailRoute {
    /// The server's name or address.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// The encryption.
    pub security: MailSecurity,
    /// The name with which the node greets the server, in ASCII.
    pub helo: String,
    /// The user and the password.
    pub login: Option<(String, Zeroizing<String>)>,
    /// The sender.
    pub from: Address,
    /// The recipients.
    pub to: Vec<Address>,
}

impl MailRoute {
    /// No error quotes the URL: a password with an unescaped `?` would be part of its query.
    pub(crate) fn parse(uri: &Uri, credentials: Option<&str>) -> Result<Self, String> {
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let address = |name: &str, text: &str| {
            text.trim()
                .parse::<Address>()
                .map_err(|_| format!("`{name}` in the URL is not an email address"))
        };
        let is_smtps = uri.scheme_str() == Some("smtps");
        let mut security = if is_smtps { MailSecurity::Tls } else { MailSecurity::StartTls };
        let mut from = None;
        let mut to = vec![];
        let mut helo = None;
        for pair in uri.query().into_iter().flat_map(|query| query.split('&')) {
            match pair.split_once('=') {
                Some(("from", value)) => from = Some(address("from", &decode(value))?),
                Some(("to", list)) => {
                    for value in decode(list).split(',') {
                        to.push(address("to", value)?);
                    }
                }
                Some(("helo", name)) => {
                    // A greeting has the syntax of an address's domain (RFC 5321, section 4.1.2).
                    let address = Address::new("fizz", decode(name))
                        .map_err(|_| "`helo` in the URL is not a host name")?;
                    helo = Some(ascii_domain(&address));
                }
                Some(("tls", "off")) if !is_smtps => security = MailSecurity::None,
                _ => {
                    return Err(
                        "the URL's parameters are `from`, `to`, `helo`, and with `smtp://` also `tls=off`"
                            .to_owned(),
                    );
                }
            }
        }
        let from = match from {
            Some(from) if !to.is_empty() && uri.path().len() <= 1 => from,
            _ => return Err(format!("an email URL has the form {FORM}")),
        };
        let login = credentials.map(|text| text.split_once(':').unwrap_or((text, "")));
        let port = match security {
            MailSecurity::None if login.is_some() => {
                return Err(
                    "a password is sent only over TLS; remove it or `tls=off` from the URL"
                        .to_owned(),
                );
            }
            MailSecurity::None => 25,
            MailSecurity::StartTls => 587,
            MailSecurity::Tls => 465,
        };
        Ok(Self {
            host: uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned(),
            port: uri.port_u16().unwrap_or(port),
            security,
            helo: helo.unwrap_or_else(|| ascii_domain(&from)),
            login: login.map(|(user, password)| (decode(user), Zeroizing::new(decode(password)))),
            from,
            to,
        })
    }
}

/// The domain of an address, with Punycode for other characters than ASCII.
fn ascii_domain(address: &Address) -> String {
    let domain = address.domain();
    idna::domain_to_ascii(domain).unwrap_or_else(|_| domain.to_owned())
}

/// What to do about a server's error, if the error does not say it.
pub(crate) fn advice(error: &str) -> Option<&'static str> {
    let error = error.to_ascii_lowercase();
    PASSWORDS_DISABLED.iter().any(|words| error.contains(words)).then_some(
        "the server accepts no passwords, and Fizz has no OAuth login; send through a relay, such as a connector of \
         Microsoft 365",
    )
}

/// A notification as an email.
#[non_exhaustive]
pub struct Email {
    /// Where it goes.
    pub route: MailRoute,
    /// Its subject.
    pub subject: String,
    /// Its text.
    pub body: String,
}
