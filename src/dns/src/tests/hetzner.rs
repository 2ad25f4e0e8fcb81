//! The client against an imitation of the Hetzner Cloud API's zones, RRSets and actions.

use hyper::{Request, Response};
use serde_json::{Value, json};

use super::{
    ZONE, assert_fails, assert_sets, contract,
    server::{Server, parameter, reply},
    set,
};
use crate::{
    Change::Create,
    DnsErrorKind::{Conflict, Denied, NoZone, Other, RateLimited},
    DnsProviderKind,
    RecordKind::{A, Cname},
    RecordSet, Zone,
};

const TOKEN: &str = "hunter2";
const PAGE_SIZE: usize = 2;

struct State {
    sets: Vec<Value>,
    /// Whether an action is still running when the request that starts it returns.
    is_slow: bool,
    /// The sets after the running action.
    pending: Option<Vec<Value>>,
}

fn error(status: u16, code: &str) -> Response<String> {
    reply(status, json!({"error": {"code": code, "message": code.replace('_', " ")}}))
}

fn action(status: &str) -> Response<String> {
    let error = (status == "error").then(|| json!({"code": "action_failed", "message": "No luck"}));
    reply(201, json!({"action": {"id": 7, "status": status, "error": error}}))
}

fn page(sets: &[Value], number: usize) -> Response<String> {
    let next = (number * PAGE_SIZE < sets.len()).then_some(number + 1);
    let pagination = json!({"page": number, "next_page": next, "total_entries": sets.len()});
    let sets = sets.chunks(PAGE_SIZE).nth(number - 1).unwrap_or_default();
    reply(200, json!({"rrsets": sets, "meta": {"pagination": pagination}}))
}

fn handle(state: &mut State, request: &Request<String>) -> Response<String> {
    if request.headers()["authorization"] != format!("Bearer {TOKEN}") {
        return error(401, "unauthorized");
    }
    let path: Vec<&str> =
        request.uri().path().strip_prefix("/v1/zones/").unwrap().split('/').collect();
    let body: Value = serde_json::from_str(request.body()).unwrap_or_default();
    let mut sets = state.sets.clone();
    let find = |name: &str, kind: &str| {
        state.sets.iter().position(|set| set["name"] == name && set["type"] == kind)
    };
    match (request.method().as_str(), &path[..]) {
        ("GET", ["actions", "7"]) => {
            state.sets = state.pending.take().unwrap();
            return action("success");
        }
        ("GET", [ZONE]) => return reply(200, json!({"zone": {"id": 1, "ttl": 3600}})),
        ("GET", [ZONE, "rrsets"]) => {
            return page(&sets, parameter(request, "page").unwrap().parse().unwrap());
        }
        _ if state.pending.is_some() => return error(423, "locked"),
        ("POST", [ZONE, "rrsets"]) => {
            let name = body["name"].as_str().unwrap();
            assert!(!name.ends_with(ZONE) && find(name, body["type"].as_str().unwrap()).is_none());
            let is_quoted = body["records"][0]["value"].as_str().unwrap().starts_with('"');
            assert_eq!(is_quoted, body["type"] == "TXT");
            sets.push(body);
        }
        (method, [ZONE, "rrsets", name, kind, rest @ ..]) => match (method, rest, find(name, kind))
        {
            ("DELETE", [], Some(index)) => drop(sets.remove(index)),
            ("POST", ["actions", "set_records"], Some(index)) => {
                sets[index]["records"] = body["records"].clone();
            }
            ("POST", ["actions", "change_ttl"], Some(index)) => {
                sets[index]["ttl"] = body["ttl"].clone()
            }
            _ => return error(404, "not_found"),
        },
        _ => return error(404, "not_found"),
    }
    if state.is_slow {
        state.pending = Some(sets);
        return action("running");
    }
    state.sets = sets;
    action("success")
}

async fn start(is_slow: bool) -> (Server<State>, Zone) {
    let sets = vec![
        json!({"name": "@", "type": "SOA", "ttl": 3600, "records": [{"value": "a. b. 1 2 3 4 5"}]}),
        json!({"name": "old", "type": "CNAME", "ttl": null, "records": [{"value": "web"}]}),
    ];
    let server = Server::start(State { sets, is_slow, pending: None }, handle).await;
    let zone = open(&server, ZONE, TOKEN);
    (server, zone)
}

fn open(server: &Server<State>, zone: &str, token: &str) -> Zone {
    Zone::new(DnsProviderKind::Hetzner, zone, Some(&format!("{}/v1", server.url)), token).unwrap()
}

#[tokio::test]
async fn it_fulfils_the_contract() {
    let (_server, zone) = start(false).await;
    let old = RecordSet { ttl_secs: 3600, ..set("old", Cname, &["web.example.com"]) };
    assert_sets(&zone, &[], &[&old]).await;
    contract(&zone).await;
}

#[tokio::test]
async fn each_action_is_awaited_even_through_a_rate_limit() {
    let (server, zone) = start(true).await;
    let others = zone.list().await.unwrap();
    let sets = [&set("a", A, &["192.0.2.1"]), &set("b", A, &["192.0.2.1"])];
    server.fail_after(2, error(429, "rate_limit_exceeded"));
    zone.apply(&sets.map(|set| Create(set.clone()))).await.unwrap();
    assert_eq!(server.count("/actions/7"), 3);
    assert_sets(&zone, &others, &sets).await;
    server.fail_after(3, action("error"));
    assert_fails(zone.apply(&[Create(set("c", A, &["192.0.2.1"]))]).await, Other, "No luck");
}

#[tokio::test]
async fn failures_are_explained() {
    let (server, zone) = start(false).await;
    assert_fails(open(&server, ZONE, "wrong").list().await, Denied, "Read & Write");
    assert_fails(open(&server, "example.org", TOKEN).list().await, NoZone, "token's project");
    zone.list().await.unwrap();
    let changes = [Create(set("a", A, &["192.0.2.1"]))];
    for (status, code, kind) in [
        (409, "uniqueness_error", Conflict),
        (401, "token_readonly", Denied),
        (422, "incorrect_zone_mode", NoZone),
        (403, "resource_limit_exceeded", Other),
        (429, "rate_limit_exceeded", RateLimited(None)),
    ] {
        server.fail_after(1, error(status, code));
        assert_fails(zone.apply(&changes).await, kind, &code.replace('_', " "));
    }
    zone.apply(&changes).await.unwrap();
    server.fail_after(1, page(&[], 2));
    assert_fails(zone.list().await, Conflict, "between two pages");
}
