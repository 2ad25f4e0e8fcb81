//! The forms in which the library has released writes and their parts. They have only the kinds of record of release 0.6, so
//! a conversion from an inner value fails for a newer kind.
//!
//! They are here and not in `compat`, because released methods of [`ClusterState`](super::ClusterState) name them.

use std::sync::Arc;

use fizz_model::{ContainerId, GrantName, NodeId, ProjectName};

use super::{
    change as inner,
    clock::{Dot, Stamp},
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

impl From<Write> for inner::Write {
    fn from(Write { dot, stamp, past, change }: Write) -> Self {
        Self { dot, stamp, past, change: change.into() }
    }
}

impl inner::Write {
    /// Its released form, if it has one.
    #[must_use]
    pub fn into_released(self) -> Option<Write> {
        let Self { dot, stamp, past, change } = self;
        Some(Write { dot, stamp, past, change: change.into_released()? })
    }
}

/// Derives the enums with a variant for each released kind of record.
macro_rules! derive_enums {
    ($(
        $(#[$doc:meta])*
        $Kind:ident $(($key:ident: $Key:ty))? => $Record:ty {
            collection: $_vis:vis $_name:ident as $_Crdt:ident, encoding: $_Encoding:ident $(($_argument:expr))?,
            tag: $_tag:literal, since: $_since:expr, in_backups: $_in_backups:literal,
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

        impl From<Change> for inner::Change {
            fn from(change: Change) -> Self {
                match change { $(Change::$Kind($($key,)? value) => Self::$Kind($($key,)? value),)* }
            }
        }

        impl inner::Change {
            /// Its released form, if it has one.
            #[must_use]
            #[allow(unreachable_patterns, clippy::wildcard_enum_match_arm, reason = "a newer kind has no released form")]
            pub fn into_released(self) -> Option<Change> {
                match self {
                    $(Self::$Kind($($key,)? value) => Some(Change::$Kind($($key,)? value)),)*
                    _ => None,
                }
            }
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
        }

        impl RecordKey {
            /// The collection that has the record.
            #[must_use]
            pub fn collection(&self) -> Collection {
                match self { $(Self::$Kind { .. } => Collection::$Kind,)* }
            }
        }

        impl Collection {
            /// All collections.
            pub const ALL: &[Self] = &[$(Self::$Kind),*];

            /// Whether a cluster that is restored from a backup gets its records.
            #[must_use]
            pub fn is_in_backups(self) -> bool {
                match self { $(Self::$Kind => inner::Collection::$Kind.is_in_backups(),)* }
            }
        }
    };
}
released_kinds!(derive_enums);

impl Change {
    /// The project of a change that may be part of a deployment.
    #[must_use]
    pub fn project(&self) -> Option<&ProjectName> {
        inner::ChangedRecord::from(self.changed_record()?).project()
    }
}

/// Declares [`ChangedRecord`] and its conversions.
macro_rules! changed_records {
    ($($(#[$doc:meta])* $Variant:ident $(($key:ident: $Key:ty))?,)*) => {
        /// A record that an update may have changed.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum ChangedRecord<'a> {
            $($(#[$doc])* $Variant $(($Key))?,)*
        }

        impl<'a> From<ChangedRecord<'a>> for inner::ChangedRecord<'a> {
            fn from(record: ChangedRecord<'a>) -> Self {
                match record { $(ChangedRecord::$Variant $(($key))? => Self::$Variant $(($key))?,)* }
            }
        }

        impl<'a> inner::ChangedRecord<'a> {
            /// Its released form, if it has one.
            #[allow(unreachable_patterns, clippy::wildcard_enum_match_arm, reason = "a newer kind has no released form")]
            pub(super) fn into_released(self) -> Option<ChangedRecord<'a>> {
                match self {
                    $(Self::$Variant $(($key))? => Some(ChangedRecord::$Variant $(($key))?),)*
                    _ => None,
                }
            }
        }
    };
}

changed_records! {
    /// A node's record.
    Node(id: NodeId),
    /// The deployment or a service of this project.
    Project(name: &'a ProjectName),
    /// A past version of a deployment.
    Revision(key: &'a RevisionKey),
    /// A secret.
    Secret(path: &'a SecretPath),
    /// A container's record.
    Container(id: ContainerId),
    /// An allocated address of the mesh.
    Address(allocation: &'a IpAllocation),
    /// The cluster's upgrade.
    Upgrade,
    /// The grant of an access token.
    Grant(name: &'a GrantName),
    /// A certificate's record.
    Certificate(id: &'a CertificateId),
    /// The record of a volume or of a bind mount's host path.
    Volume(name: &'a str),
    /// The record of a volume or path on a node.
    Data(key: &'a DataKey),
}
