//! The failures of attempts and plans.

/// Why an attempt has failed, in words for the user.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(super) enum Failure {
    /// The cause may pass by itself.
    Temporary(String),
    /// The same attempt would fail again.
    Permanent(String),
}

impl Failure {
    pub(super) fn into_text(self) -> String {
        let (Self::Temporary(text) | Self::Permanent(text)) = self;
        text
    }
}
