//! The released request that writes or removes one record.

use std::net::IpAddr;

use fizz_cluster::state::{
    ClaimKey, ClaimRecord, ClusterState, ConsoleRecord, Feature, FloatingRecord, GrantRecord,
    LoginRecord, NoticeRecord, SilenceRecord, released::Change,
};
use fizz_model::{GrantName, WallTime};
use fizz_node::{RecordCheck, RecordRequest as Inner, Refusal};

use crate::conversion::Released;

type Check = fn(&ClusterState, &Change, WallTime) -> Result<(), Refusal>;

/// The change of a record that users manage by its name, such as the grant of an access token.
#[derive(Clone, Debug)]
pub struct RecordRequest {
    pub change: Change,
    pub feature: Feature,
    pub check: Check,
}

impl Released for RecordRequest {
    type Inner = Inner;

    fn into_inner(self) -> Inner {
        let Self { change, feature, check } = self;
        let released_change = change.clone();
        let check = RecordCheck::custom(move |state, _, now| check(state, &released_change, now));
        Inner { change: change.into(), feature, check }
    }

    fn from_inner(Inner { change, feature, check }: Inner) -> Option<Self> {
        Some(Self { change: change.into_released()?, feature, check: released_check(&check)? })
    }
}

/// A function pointer can't hold the rules as a value, so each of them gets a function of its own.
#[allow(clippy::wildcard_enum_match_arm, reason = "newer rules have no released form")]
fn released_check(check: &RecordCheck) -> Option<Check> {
    macro_rules! functions {
        ($($Rules:ident),*) => {
            match check {
                $(RecordCheck::$Rules => Some(|state, change, now| RecordCheck::$Rules.apply(state, &change.clone().into(), now)),)*
                _ => None,
            }
        };
    }
    functions!(
        None,
        Grant,
        Publication,
        Login,
        Silence,
        NewAddress,
        ExistingAddress,
        NewNotice,
        Acknowledgement
    )
}

/// Declares constructors that call the inner ones of the same names.
macro_rules! constructors {
    ($($(#[$attribute:meta])* fn $name:ident($($argument:ident: $Type:ty),*);)*) => {
        impl RecordRequest {$(
            #[must_use]
            $(#[$attribute])*
            pub fn $name($($argument: $Type),*) -> Self {
                Self::from_inner(Inner::$name($($argument),*)).expect("a released kind of record has released rules")
            }
        )*}
    };
}

constructors! {
    fn grant(name: GrantName, grant: Option<GrantRecord>);
    fn console(console: Option<ConsoleRecord>);
    fn login(name: GrantName, login: Option<LoginRecord>);
    fn silence(subject: String, silence: Option<SilenceRecord>);
    fn acknowledge(id: String, notice: &NoticeRecord);
    #[doc(hidden)]
    fn add_floating(address: IpAddr, record: FloatingRecord);
    #[doc(hidden)]
    fn change_floating(address: IpAddr, record: Option<FloatingRecord>);
    #[doc(hidden)]
    fn claim(key: ClaimKey, claim: Option<ClaimRecord>);
    #[doc(hidden)]
    fn raise_backup_notice(notice: NoticeRecord);
    #[doc(hidden)]
    fn raise_files_notice(notice: NoticeRecord);
    #[doc(hidden)]
    fn end_notice(id: String);
}
