//! How grants and sources store whether they are trusted, and which narrower rights they have.

use fizz_model::ProjectRights;
use serde::{Deserialize, Serialize};

use crate::state::{
    codec_error::CodecError,
    encoding_version::{EncodingVersion, Feature},
};

/// Grants, logins and sources with [`ProjectRights`].
pub const PROJECT_RIGHTS: Feature = Feature {
    name: "the rights `build` and `data`",
    encoding_version: EncodingVersion(15),
    first_release: "0.6",
};

const TRUSTED: u8 = 1;
const BUILD: u8 = 2;
const DATA: u8 = 4;

/// A set of bits. Without rights it has the bytes of a `bool`, which is what versions before 15 read.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct TrustEncoding(u8);

impl TrustEncoding {
    pub(super) fn new(is_trusted: bool, rights: ProjectRights) -> Self {
        let bits = [(is_trusted, TRUSTED), (rights.build, BUILD), (rights.data, DATA)];
        Self(bits.iter().filter(|(is_set, _)| *is_set).map(|(_, bit)| bit).sum())
    }

    pub(super) fn is_trusted(self) -> bool {
        self.0 & TRUSTED != 0
    }

    pub(super) fn rights(self) -> Result<ProjectRights, CodecError> {
        if self.0 & !(TRUSTED | BUILD | DATA) != 0 {
            return Err(CodecError::Damaged(format!("rights {}", self.0)));
        }
        Ok(ProjectRights { build: self.0 & BUILD != 0, data: self.0 & DATA != 0 })
    }
}
