//! The Compose field `x-fizz.backup`: where, when and how the data of a volume or bind mount is backed up.

use std::{collections::BTreeMap, fmt, str::FromStr};

use crate::{Millis, Schedule, ServiceName, TimeZone};

/// `x-fizz.backup` of a volume or bind mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupSpec {
    /// `to`: the restic repository.
    pub repository: BackupRepository,
    /// When backups start. `None`: only on request.
    pub schedule: Option<Schedule>,
    /// The time zone of the schedule. The default is UTC.
    pub time_zone: TimeZone,
    /// The keys of the project's secrets that open the repository.
    pub secrets: BTreeMap<BackupCredential, String>,
    /// The number of snapshots to keep by each rule of [`BackupSpec::KEEP_RULES`]. If empty, all are kept.
    pub keep: BTreeMap<&'static str, u32>,
    /// The command that writes a dump. With it, containers are not paused.
    pub before: Option<BackupCommand>,
    /// How long containers may be paused.
    pub pause_timeout: Millis,
}

impl BackupSpec {
    /// The rules of `keep`, named as the `--keep-*` options of `restic forget`.
    pub const KEEP_RULES: [&str; 6] = ["last", "hourly", "daily", "weekly", "monthly", "yearly"];
    /// The default of `pause_timeout`.
    pub const PAUSE_TIMEOUT: Millis = Millis(5 * 60 * 1000);
}

/// `before`: a command that runs in a container before each backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupCommand {
    /// The service in whose container it runs.
    pub service: ServiceName,
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The user that it runs as. The default is the container's.
    pub user: Option<String>,
}

/// A secret that is needed to open a repository.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BackupCredential {
    /// The password that the repository is encrypted with.
    Password,
    /// The access key id for S3.
    S3AccessKey,
    /// The secret access key for S3.
    S3SecretKey,
    /// The password of the user in the URL of a REST server.
    RestPassword,
    /// The private key for SFTP.
    SshKey,
    /// The host keys for SFTP, in the format of `known_hosts`.
    SshKnownHosts,
}

impl BackupCredential {
    /// All of them, with their names in Compose files and in the API.
    pub const ALL: [(&str, Self); 6] = [
        ("password", Self::Password),
        ("s3_access_key", Self::S3AccessKey),
        ("s3_secret_key", Self::S3SecretKey),
        ("rest_password", Self::RestPassword),
        ("ssh_key", Self::SshKey),
        ("ssh_known_hosts", Self::SshKnownHosts),
    ];
}

/// The location of a restic repository, in restic's notation. It contains no password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupRepository {
    text: String,
    kind: BackupRepositoryKind,
    s3_options: S3Options,
}

/// `s3`: how the server of an S3 repository is addressed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct S3Options {
    /// The bucket's region. By default the server is asked for it.
    pub region: Option<String>,
    /// One of [`S3Options::BUCKET_LOOKUPS`].
    pub bucket_lookup: Option<String>,
}

impl S3Options {
    /// Where a request names the bucket: as the server is known to expect, in the host name, or in the path.
    pub const BUCKET_LOOKUPS: [&str; 3] = ["auto", "dns", "path"];
}

/// The backend of a repository.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupRepositoryKind {
    /// A directory of the node.
    Directory,
    /// A directory of an SSH server.
    Sftp {
        /// `HOST` or `USER@HOST`.
        destination: String,
        /// The server's port.
        port: Option<u16>,
    },
    /// A bucket of Amazon S3 or of a compatible server.
    S3,
    /// restic's REST server.
    Rest,
}

impl BackupRepository {
    /// The location as the user wrote it.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The backend.
    #[must_use]
    pub fn kind(&self) -> &BackupRepositoryKind {
        &self.kind
    }

    /// The options for S3. Other backends have none.
    #[must_use]
    pub fn s3_options(&self) -> &S3Options {
        &self.s3_options
    }

    /// Sets the options for S3.
    pub fn with_s3_options(self, s3_options: S3Options) -> Result<Self, String> {
        let is_region = |name: &str| {
            !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
        };
        let region = s3_options.region.as_deref();
        let lookup = s3_options.bucket_lookup.as_deref();
        if self.kind != BackupRepositoryKind::S3 && s3_options != S3Options::default() {
            Err("these options need a repository that begins with `s3:`".to_owned())
        } else if let Some(region) = region.filter(|name| !is_region(name)) {
            Err(format!("{region:?} is not the name of a region, such as `eu-central-1`"))
        } else if let Some(lookup) = lookup.filter(|s| !S3Options::BUCKET_LOOKUPS.contains(s)) {
            Err(format!("the bucket lookup must be `auto`, `dns` or `path`, not {lookup:?}"))
        } else {
            Ok(Self { s3_options, ..self })
        }
    }
}

impl fmt::Display for BackupRepository {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl FromStr for BackupRepository {
    type Err = &'static str;

    /// The error does not repeat the text, which may contain a password.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const FORMS: &str = "is not a repository; write an absolute path, `sftp:USER@HOST:/PATH`, \
             `s3:https://HOST/BUCKET` or `rest:https://HOST/PATH`";
        let kind = match text.split_once(':') {
            _ if text.chars().any(char::is_control) => return Err(FORMS),
            _ if text.starts_with('/') => BackupRepositoryKind::Directory,
            Some((_, rest)) if has_password(rest) => {
                return Err(
                    "contains a password, which anyone who can view the project could read; move it to a secret",
                );
            }
            Some(("sftp", rest)) => parse_sftp(rest).ok_or(FORMS)?,
            Some(("s3", rest)) if !rest.is_empty() => BackupRepositoryKind::S3,
            Some(("rest", url)) if url.starts_with("http://") || url.starts_with("https://") => {
                BackupRepositoryKind::Rest
            }
            Some(_) | None => return Err(FORMS),
        };
        Ok(Self { text: text.to_owned(), kind, s3_options: S3Options::default() })
    }
}

/// Whether a location has the form `[SCHEME://]USER:PASSWORD@HOST`.
fn has_password(location: &str) -> bool {
    let location = location.split_once("//").map_or(location, |(_, rest)| rest);
    let authority = location.split('/').next().unwrap_or_default();
    authority.rsplit_once('@').is_some_and(|(user, _)| user.contains(':'))
}

/// Parses `[USER@]HOST:PATH` or `//[USER@]HOST[:PORT]/PATH`.
fn parse_sftp(location: &str) -> Option<BackupRepositoryKind> {
    let (destination, port, path) = match location.strip_prefix("//") {
        Some(url) => {
            let (authority, path) = url.split_once('/')?;
            match authority.split_once(':') {
                Some((destination, port)) => (destination, Some(port.parse().ok()?), path),
                None => (authority, None, path),
            }
        }
        None => location.split_once(':').map(|(destination, path)| (destination, None, path))?,
    };
    (destination.splitn(2, '@').all(is_ssh_name) && !path.is_empty())
        .then(|| BackupRepositoryKind::Sftp { destination: destination.to_owned(), port })
}

/// Whether a text is the name of a user or a host. Both become arguments of `ssh`, and must not be options.
fn is_ssh_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repositories_are_written_as_for_restic() {
        let sftp = |destination: &str, port| BackupRepositoryKind::Sftp {
            destination: destination.to_owned(),
            port,
        };
        for (text, kind) in [
            ("/srv/back ups:1", BackupRepositoryKind::Directory),
            ("sftp:me@nas:/srv/restic", sftp("me@nas", None)),
            ("sftp://nas:2222//srv/restic", sftp("nas", Some(2222))),
            ("s3:s3.amazonaws.com/bucket", BackupRepositoryKind::S3),
            ("rest:https://me@nas:8000/shop", BackupRepositoryKind::Rest),
        ] {
            assert_eq!(text.parse::<BackupRepository>().unwrap().kind(), &kind, "{text}");
        }
        for text in ["", "backups", "rclone:a:b", "sftp:-v:/a", "sftp:a b:/c", "sftp:nas", "s3:"] {
            let error = text.parse::<BackupRepository>().unwrap_err();
            assert!(error.starts_with("is not a repository"), "{text}");
        }
        let error = "rest:https://me:word@nas/".parse::<BackupRepository>().unwrap_err();
        assert!(error.starts_with("contains a password"));
    }
}
