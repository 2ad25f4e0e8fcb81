//! Samples of the records of single sign-on, whose bytes [`super::encodings`] checks.

use std::sync::Arc;

use fizz_model::{
    AccessRole, Millis, NodeId, Principal, ProjectRights, ProjectSelector, TokenId, WallTime,
};

use crate::state::{
    Change, Edition, GrantRecord, IdentityProviderRecord, MappingRecord, ProviderLoginRecord,
};

pub(super) fn changes() -> [Change; 4] {
    let provider = IdentityProviderRecord {
        edition: Edition(1),
        name: "n".into(),
        issuer: "i".into(),
        client_id: "c".into(),
        scopes: vec!["s".into()],
        groups_claim: "g".into(),
        roots: Some("r".into()),
        login_lifetime: Millis(2),
    };
    let group = Principal::Group("g".into());
    let projects = "p".parse::<ProjectSelector>().unwrap().with_rights(ProjectRights::ALL);
    let role = AccessRole::Deploy;
    let mapping = MappingRecord { edition: Edition(3), role, projects: projects.clone() };
    let grant = GrantRecord {
        token: TokenId(4),
        verifier: [5; 32],
        role,
        projects,
        trusted: false,
        created: WallTime(6),
        created_by: NodeId(7),
        expires: WallTime(8),
    };
    let login = ProviderLoginRecord {
        grant,
        person: "a@b".parse().unwrap(),
        provider: Edition(1),
        mappings: [(group.clone(), Edition(3))].into(),
    };
    [
        Change::IdentityProvider(Some(Arc::new(provider))),
        Change::Secret(IdentityProviderRecord::SECRET_PATH, None),
        Change::Mapping(group, Some(Arc::new(mapping))),
        Change::ProviderLogin("l".parse().unwrap(), Some(Arc::new(login))),
    ]
}
