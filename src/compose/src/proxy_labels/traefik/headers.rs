//! Reads Traefik's `headers` middleware into the header changes of a route of Fizz's own HTTP proxy.

use fizz_model::spec::{Cors, HeaderEdits, HttpRoute};

use super::objects::Options;
use crate::{
    proxy_labels::label::{Label, Warnings},
    x_fizz::http::values,
};

/// Options that set a response header to a fixed value if they are true.
const SWITCHES: [(&str, &str, &str); 3] = [
    ("headers.browserxssfilter", "x-xss-protection", "1; mode=block"),
    ("headers.contenttypenosniff", "x-content-type-options", "nosniff"),
    ("headers.framedeny", "x-frame-options", "DENY"),
];

/// Options whose value is that of a response header. They replace those of [`SWITCHES`].
const VALUES: [(&str, &str); 8] = [
    ("headers.contentsecuritypolicy", "content-security-policy"),
    ("headers.contentsecuritypolicyreportonly", "content-security-policy-report-only"),
    ("headers.custombrowserxssvalue", "x-xss-protection"),
    ("headers.customframeoptionsvalue", "x-frame-options"),
    ("headers.featurepolicy", "feature-policy"),
    ("headers.permissionspolicy", "permissions-policy"),
    ("headers.publickey", "public-key-pins"),
    ("headers.referrerpolicy", "referrer-policy"),
];

/// The options for `Strict-Transport-Security`, and the one that redirects to HTTPS.
const TLS_OPTIONS: [&str; 5] = [
    "headers.forcestsheader",
    "headers.sslredirect",
    "headers.stsincludesubdomains",
    "headers.stspreload",
    "headers.stsseconds",
];

/// The options for cross-origin resource sharing.
const CORS_OPTIONS: [&str; 6] = [
    "headers.accesscontrolalloworiginlist",
    "headers.accesscontrolallowmethods",
    "headers.accesscontrolallowheaders",
    "headers.accesscontrolexposeheaders",
    "headers.accesscontrolallowcredentials",
    "headers.accesscontrolmaxage",
];

/// Prefixes of the options that restrict no access, so that ignoring them is safe.
const HARMLESS: [&str; 4] =
    ["headers.accesscontrol", "headers.hostsproxyheaders", "headers.isdevelopment", "headers.ssl"];

/// Adds the header changes of a middleware to those of the middlewares before it. The error says what is not supported.
pub(super) fn apply<'a>(
    options: &Options<'a>,
    route: &mut HttpRoute,
    warnings: &mut Warnings<'a>,
) -> Result<(), String> {
    let mut response = security_headers(options)?;
    let cors = cors(options);
    for (option, label) in options {
        let (edits, name) = match option.splitn(3, '.').collect::<Vec<_>>()[..] {
            ["headers", "customrequestheaders", name] => (&mut route.request_headers, name),
            ["headers", "customresponseheaders", name] => (&mut response, name),
            _ if is_security_option(option) || option == "headers.addvaryheader" => continue,
            _ if cors.is_some() && CORS_OPTIONS.contains(&option.as_str()) => continue,
            _ if HARMLESS.iter().any(|prefix| option.starts_with(prefix)) => {
                warnings.ignore(*label, "routes do not support this option here");
                continue;
            }
            _ => return Err(format!("has the unsupported option `{option}`")),
        };
        if values::is_framing_header(name) {
            warnings.ignore(*label, "the proxy sets this header itself");
        } else {
            set(edits, name, label.value)?;
        }
    }
    // A response passes the middlewares in reverse, so the first one overrides the others.
    response.append(&mut route.response_headers);
    route.response_headers = response;
    route.filters.cors = route.filters.cors.take().or(cors);
    Ok(())
}

/// The CORS policy, if the middleware has a valid one with a list of origins.
fn cors(options: &Options<'_>) -> Option<Cors> {
    let [origins, methods, headers, expose_headers, credentials, max_age] =
        CORS_OPTIONS.map(|option| options.get(option).copied());
    let list = |label: Option<Label<'_>>, parse: fn(&str) -> Option<String>| {
        label.into_iter().flat_map(Label::list).map(parse).collect::<Option<Vec<_>>>()
    };
    let origins = list(origins, values::origin).filter(|origins| !origins.is_empty())?;
    Some(Cors {
        methods: list(methods, values::token)?,
        headers: list(headers, values::token)?,
        expose_headers: list(expose_headers, values::token)?,
        // Browsers send no credentials to `*`.
        credentials: credentials.is_some_and(Label::is_true)
            && !origins.iter().any(|origin| origin == "*"),
        max_age_seconds: max_age.and_then(|label| label.value.parse::<u32>().ok()).map(u64::from),
        origins,
    })
}

fn is_security_option(option: &str) -> bool {
    TLS_OPTIONS.contains(&option)
        || SWITCHES.iter().any(|(other, ..)| *other == option)
        || VALUES.iter().any(|(other, _)| *other == option)
}

fn security_headers(options: &Options<'_>) -> Result<HeaderEdits, String> {
    let is_true = |option: &str| options.get(option).is_some_and(|label| label.is_true());
    let mut edits = HeaderEdits::new();
    for (_, name, value) in SWITCHES.into_iter().filter(|(option, ..)| is_true(option)) {
        set(&mut edits, name, value)?;
    }
    for (option, name) in VALUES {
        if let Some(label) = options.get(option).filter(|label| !label.value.is_empty()) {
            set(&mut edits, name, label.value)?;
        }
    }
    let seconds =
        options.get("headers.stsseconds").and_then(|label| label.value.parse::<u64>().ok());
    if let Some(seconds) = seconds.filter(|seconds| *seconds != 0) {
        let subdomains =
            if is_true("headers.stsincludesubdomains") { "; includeSubDomains" } else { "" };
        let preload = if is_true("headers.stspreload") { "; preload" } else { "" };
        set(
            &mut edits,
            "strict-transport-security",
            &format!("max-age={seconds}{subdomains}{preload}"),
        )?;
    }
    Ok(edits)
}

/// Sets a header. An empty value removes it.
fn set(edits: &mut HeaderEdits, name: &str, value: &str) -> Result<(), String> {
    let value = Some(value).filter(|value| !value.is_empty());
    values::check_header(name, value).map_err(|_| format!("has an invalid header `{name}`"))?;
    edits.insert(name.to_owned(), value.map(str::to_owned));
    Ok(())
}
