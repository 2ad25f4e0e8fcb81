//! The rights that need no trust, and the actions that a client may take in a project.

use std::{borrow::Cow, collections::BTreeMap};

use fizz_model::ProjectRights;
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{DeserializeOwned, Error},
};
use serde_json::{Map, Value};
use utoipa::{
    PartialSchema, ToSchema,
    openapi::{ArrayBuilder, Ref, RefOr, Schema},
};

use super::text_enum::text_enum;

text_enum! {
    /// A right that an access token, a login or a source can have without being trusted.
    pub enum ProjectRight {
        #![non_exhaustive]
        /// Build images on the nodes.
        Build = "build",
        /// Mount paths below the project's directory.
        Data = "data",
    }
}

impl ProjectRight {
    /// The value of `allow` for these rights.
    #[must_use]
    #[doc(hidden)]
    pub fn list(rights: ProjectRights) -> Vec<Self> {
        rights.names().map(Self::from).collect()
    }

    /// The rights in a value of `allow`.
    #[doc(hidden)]
    pub fn parse_list(list: &[Self]) -> Result<ProjectRights, String> {
        ProjectRights::from_names(list.iter().map(Self::as_str))
            .map_err(|why| format!("allow: {why}"))
    }
}

/// A document about an access token or a login, with the further field `allow`. The library's types for those documents
/// are exhaustive, so they can't have it themselves.
#[derive(Clone, Debug, Serialize)]
pub struct WithRights<T> {
    /// The other fields.
    #[serde(flatten)]
    pub document: T,
    /// The rights.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<ProjectRight>,
}

/// With `flatten`, serde would not refuse the unknown fields of a request.
impl<'de, T: DeserializeOwned> Deserialize<'de> for WithRights<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut fields = Map::deserialize(deserializer)?;
        let allow = fields.remove("allow").unwrap_or(Value::Array(vec![]));
        Ok(Self {
            document: serde_json::from_value(fields.into()).map_err(D::Error::custom)?,
            allow: serde_json::from_value(allow).map_err(D::Error::custom)?,
        })
    }
}

impl<T: ToSchema> PartialSchema for WithRights<T> {
    fn schema() -> RefOr<Schema> {
        let mut schema = T::schema();
        if let RefOr::T(Schema::Object(object)) = &mut schema {
            let list = ArrayBuilder::new()
                .items(Ref::from_schema_name(ProjectRight::name()))
                .description(Some("The rights that it has even if it is not trusted."));
            object.properties.insert("allow".to_owned(), RefOr::T(Schema::Array(list.build())));
        }
        schema
    }
}

impl<T: ToSchema> ToSchema for WithRights<T> {
    fn name() -> Cow<'static, str> {
        T::name()
    }

    fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
        schemas.push((ProjectRight::name().into_owned(), ProjectRight::schema()));
        T::schemas(schemas);
    }
}

text_enum! {
    /// Requests about a project that need the same rights.
    pub enum ProjectAction {
        #![non_exhaustive]
        /// Start, stop, restart, scale and remove its services.
        Operate = "operate",
        /// Have its source deploy what was pushed, pause the source, and read its log.
        Sync = "sync",
        /// Add, change, resume and remove its source, approve changes, and read and change variables.
        EditSource = "edit_source",
        /// Roll it back. The version to return to may need further rights.
        RollBack = "roll_back",
        /// Run commands in its containers, and copy their files.
        Exec = "exec",
    }
}

/// What the caller may do in a project as it is now.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ProjectAccess {
    /// The actions that it may take.
    pub allowed: Vec<ProjectAction>,
    /// Why it may not take the others, by action.
    pub denied: BTreeMap<String, String>,
}
