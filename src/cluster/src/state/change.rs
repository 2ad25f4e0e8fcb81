//! The writes of the state that all nodes replicate. The state consists of *collections*: maps and sets of records.

use std::sync::Arc;

use fizz_model::{ContainerId, GrantName, NodeId, ProjectName};

use super::{
    clock::{Dot, Stamp},
    codec_error::CodecError,
    encoding_version::EncodingVersion,
    records::*,
    vector::VersionVector,
};

/// A change with its identity, its time and its causal past.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// The id of the writing node and a sequence number, which identify the write.
    pub dot: Dot,
    /// The time of the write.
    pub stamp: Stamp,
    /// Its causal past: the writes of the same key by other writers that its writer had seen.
    pub past: VersionVector,
    /// The change itself.
    pub change: Change,
}

/// Derives the enums with a variant for each kind of record.
macro_rules! derive_enums {
    ($(
        $(#[$doc:meta])*
        $Kind:ident $(($key:ident: $Key:ty))? => $Record:ty {
            collection: $_vis:vis $_name:ident as $_Crdt:ident, encoding: $_Encoding:ident $(($_argument:expr))?,
            tag: $tag:literal, since: $since:expr, in_backups: $in_backups:literal,
            changed: $changed:expr,
        }
    )*) => {
        /// The change of one record: its key and its new value. `None` removes the record.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Change {
            $($(#[$doc])* $Kind($($Key,)? Option<Arc<$Record>>),)*
        }

        /// The key of a record in one of the collections.
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum RecordKey {
            $(#[doc = concat!("The key of [`Change::", stringify!($Kind), "`].")] $Kind $(($Key))?,)*
        }

        /// One of the collections.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Collection {
            $(#[doc = concat!("The records of [`Change::", stringify!($Kind), "`].")] $Kind,)*
        }

        #[allow(unused_variables, reason = "a column need not use the key")]
        impl Change {
            /// The key of the changed record.
            #[must_use]
            pub fn key(&self) -> RecordKey {
                match self { $(Self::$Kind($($key,)? _) => RecordKey::$Kind $(($key.clone()))?,)* }
            }

            /// Whether it removes the record.
            #[must_use]
            pub fn is_removal(&self) -> bool {
                match self { $(Self::$Kind(.., value) => value.is_none(),)* }
            }

            /// The changed record, if it is of a kind that nodes react to.
            #[must_use]
            pub fn changed_record(&self) -> Option<ChangedRecord<'_>> {
                match self { $(Self::$Kind($($key,)? _) => $changed,)* }
            }

            /// The oldest encoding version that has its key.
            fn encoding_version_of_key(&self) -> EncodingVersion {
                match self { $(Self::$Kind($($key,)? _) => $since,)* }
            }
        }

        #[allow(unused_variables, reason = "a column need not use the key")]
        impl RecordKey {
            /// The collection that has the record.
            #[must_use]
            pub fn collection(&self) -> Collection {
                match self { $(Self::$Kind { .. } => Collection::$Kind,)* }
            }

            pub(super) fn changed_record(&self) -> Option<ChangedRecord<'_>> {
                match self { $(Self::$Kind $(($key))? => $changed,)* }
            }

            /// The change that removes the record.
            pub(super) fn into_removal(self) -> Change {
                match self { $(Self::$Kind $(($key))? => Change::$Kind($($key,)? None),)* }
            }
        }

        impl Collection {
            /// All collections.
            pub const ALL: &[Self] = &[$(Self::$Kind),*];

            /// Whether a cluster that is restored from a backup gets its records.
            #[must_use]
            pub fn is_in_backups(self) -> bool {
                match self { $(Self::$Kind => $in_backups,)* }
            }

            /// Its number on disk and between nodes.
            pub(super) fn tag(self) -> u8 {
                match self { $(Self::$Kind => $tag,)* }
            }

            /// The collection with a tag. If two rows have the same tag, the compiler reports an unreachable pattern.
            pub(super) fn from_tag(tag: u8) -> Result<Self, CodecError> {
                match tag {
                    $($tag => Ok(Self::$Kind),)*
                    _ => Err(CodecError::Damaged(format!("collection {tag}"))),
                }
            }
        }
    };
}
record_kinds!(derive_enums);

impl Change {
    /// The oldest encoding version that has its key and its value. Nodes that read only older ones could not decode it.
    pub(super) fn encoding_version_min(&self) -> EncodingVersion {
        if let Self::Container(_, Some(record)) = self
            && record.passes_primary_check
        {
            return PRIMARY_CHECKS.encoding_version;
        }
        if let Self::Data(_, Some(data)) = self
            && !data.places.is_empty()
        {
            return DATA_TIES.encoding_version;
        }
        if let Self::Notice(_, Some(notice)) = self {
            return notice.kind.encoding_version_min();
        }
        if let Self::Source(_, Some(source)) = self
            && source.role != SourceRole::Plain
        {
            return PREVIEWS.encoding_version;
        }
        if let Self::Source(_, Some(source)) = self
            && source.skips_prereleases()
        {
            return RELEASE_TAGS.encoding_version;
        }
        if let Self::Poll(_, Some(poll)) = self
            && poll.heads.keys().any(fizz_model::git::GitRef::skips_prereleases)
        {
            return RELEASE_TAGS.encoding_version;
        }
        if self.grants_rights() {
            return PROJECT_RIGHTS.encoding_version;
        }
        self.encoding_version_of_key()
    }

    /// Whether it needs [`PROJECT_RIGHTS`].
    fn grants_rights(&self) -> bool {
        matches!(self, Self::Source(_, Some(source)) if !source.rights.is_empty())
            || matches!(self, Self::Grant(_, Some(grant)) if !grant.projects.rights().is_empty())
            || matches!(self, Self::Login(_, Some(login)) if !login.grant.projects.rights().is_empty())
    }

    /// The project of a change that may be part of a deployment.
    #[must_use]
    pub fn project(&self) -> Option<&ProjectName> {
        self.changed_record()?.project()
    }
}

/// A record that an update may have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChangedRecord<'a> {
    /// A node's record.
    Node(NodeId),
    /// The deployment or a service of this project.
    Project(&'a ProjectName),
    /// A past version of a deployment.
    Revision(&'a RevisionKey),
    /// A secret.
    Secret(&'a SecretPath),
    /// A container's record.
    Container(ContainerId),
    /// An allocated address of the mesh.
    Address(&'a IpAllocation),
    /// The cluster's upgrade.
    Upgrade,
    /// The grant of an access token.
    Grant(&'a GrantName),
    /// A certificate's record.
    Certificate(&'a CertificateId),
    /// The record of a volume or of a bind mount's host path.
    Volume(&'a str),
    /// The record of a volume or path on a node.
    Data(&'a DataKey),
}

impl<'a> ChangedRecord<'a> {
    /// Its project, if it may be part of a deployment.
    pub(super) fn project(self) -> Option<&'a ProjectName> {
        match self {
            Self::Project(name) => Some(name),
            Self::Secret(path) => path.project(),
            Self::Revision(key) => Some(&key.project),
            Self::Node(_)
            | Self::Container(_)
            | Self::Address(_)
            | Self::Upgrade
            | Self::Grant(_)
            | Self::Certificate(_)
            | Self::Volume(_)
            | Self::Data(_) => None,
        }
    }
}
