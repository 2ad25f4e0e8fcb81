//! The logins of the published console.

use fizz_cluster::state::{ConsoleRecord, GrantRecord, LoginRecord};
use fizz_model::{AccessRole, LoginCode, NodeId, ProjectSelector, TokenId, WallTime};

use super::harness::Harness;
use crate::{RecordRequest, Request};

fn login(code: &str, approver: Option<TokenId>, expires: u64) -> RecordRequest {
    let code: LoginCode = code.parse().unwrap();
    let grant = GrantRecord {
        token: code.id(),
        verifier: code.verifier(),
        role: AccessRole::Read,
        projects: ProjectSelector::default(),
        trusted: false,
        created: WallTime(0),
        created_by: NodeId(1),
        expires: WallTime(expires),
    };
    RecordRequest::login(code.name(), Some(LoginRecord { grant, approver }))
}

#[test]
fn only_its_approver_ends_a_login_and_only_with_the_whole_code() {
    let mut harness = Harness::new();
    let mut write = |request| harness.request(Request::Record(Box::new(request))).is_ok();
    let host = "console.example.com".parse().unwrap();
    assert!(write(RecordRequest::console(Some(ConsoleRecord { host, allows_deploy: false }))));
    let code = "AAAAA-AAAAA-AAAAA-AAAAA";
    let same_name = "AAAAA-AAAAA-BBBBB-BBBBB";
    assert!(write(login(code, None, u64::MAX)));
    assert!(!write(login(same_name, None, 0)));
    assert!(!write(login(code, Some(TokenId(7)), 0)));
    assert!(write(login(code, None, 0)));
}
