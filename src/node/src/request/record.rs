//! The request that writes or removes one record.

use std::{fmt, panic::RefUnwindSafe, sync::Arc};

use fizz_cluster::state::{Change, ClusterState, Feature};
use fizz_model::WallTime;

use crate::Refusal;

/// The change of a record that users manage by its name, such as the grant of an access token.
#[derive(Clone, Debug)]
pub struct RecordRequest {
    /// The record's key and its new value, or its removal.
    pub change: Change,
    /// The feature that all nodes must support before a value is written.
    pub feature: Feature,
    /// The rules that the change must pass. The node checks them right before it writes, so no other request can change the
    /// state in between.
    pub check: RecordCheck,
}

/// The rules of a kind of record, such as a limit on their number.
#[derive(Clone, Debug)]
pub enum RecordCheck {
    /// Every change passes.
    None,
    /// The rules for the grant of an access token.
    Grant,
    /// The rules for publishing the console.
    Publication,
    /// The rules for the login of a browser.
    Login,
    /// The rules for a silence.
    Silence,
    /// A floating address is new, and there is room for it.
    NewAddress,
    /// A floating address exists.
    ExistingAddress,
    /// There is room for a notice.
    NewNotice,
    /// The notice that is acknowledged exists.
    Acknowledgement,
    /// Rules that the sender of the request provides.
    Custom(CustomCheck),
}

impl RecordCheck {
    /// The rules that a function checks.
    pub fn custom(
        check: impl Fn(&ClusterState, &Change, WallTime) -> Result<(), Refusal>
        + Send
        + Sync
        + RefUnwindSafe
        + 'static,
    ) -> Self {
        Self::Custom(CustomCheck(Arc::new(check)))
    }
}

type CheckFn =
    dyn Fn(&ClusterState, &Change, WallTime) -> Result<(), Refusal> + Send + Sync + RefUnwindSafe;

/// The function of a [`RecordCheck::Custom`].
#[derive(Clone)]
pub struct CustomCheck(pub(crate) Arc<CheckFn>);

impl fmt::Debug for CustomCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CustomCheck")
    }
}
