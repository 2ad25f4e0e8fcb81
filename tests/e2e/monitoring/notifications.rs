//! Notifications while nodes fail.

use std::fs;

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use fizz_model::NodeId;
use fizz_scheduler::Turn;
use ring::hmac;
use serde_json::Value;

use super::{
    receiver::{Received, Receiver, URL},
    status,
};
use crate::cluster::nodes::Nodes;

/// The nodes in the order in which they send to a channel.
fn turns(nodes: &Nodes, channel: &str) -> Vec<String> {
    let list = nodes.run_json("a", &["nodes"]);
    let id = |node: &Value| node["id"].as_str().unwrap().parse::<NodeId>().unwrap();
    let mut list = list.as_array().unwrap().clone();
    let ids: Vec<NodeId> = list.iter().map(id).collect();
    list.sort_by_key(|node| Turn::of(channel, id(node), &ids, 0));
    list.iter().map(|node| node["name"].as_str().unwrap().to_owned()).collect()
}

/// The data of a message whose signature is valid.
fn verified(request: &Received, secret: &str) -> Value {
    let header = |name| request.head.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    let key = BASE64.decode(secret.trim().strip_prefix("whsec_").unwrap()).unwrap();
    let signed =
        format!("{}.{}.{}", header("webhook-id: "), header("webhook-timestamp: "), request.body);
    let signature = BASE64.decode(header("webhook-signature: v1,")).unwrap();
    hmac::verify(&hmac::Key::new(hmac::HMAC_SHA256, &key), signed.as_bytes(), &signature).unwrap();
    serde_json::from_str::<Value>(&request.body).unwrap()["data"].take()
}

mod smoke {
    use super::*;

    #[test]
    fn the_death_of_the_sender_is_reported_once_and_so_is_its_return() {
        let nodes = Nodes::cluster(3, "none");
        let receiver = Receiver::start(&nodes, &["a", "b", "c"]);
        let secret = nodes.run_with_input(
            "a",
            &["notify", "add", "ops", "--type", "webhook"],
            &format!("{URL}/ops"),
        );
        nodes.run_with_input(
            "a",
            &["notify", "add", "alive", "--type", "heartbeat"],
            &format!("{URL}/alive"),
        );
        nodes.wait_until("all nodes send heartbeats", || 3 <= receiver.requests("/alive").len());
        let [sender, second, third] = &turns(&nodes, "ops")[..] else { panic!("three nodes") };

        // The second node can't reach the receiver.
        receiver.close_on(sender);
        receiver.close_on(second);
        nodes.lab("kill", &[sender]);
        nodes.wait_until("a message arrives", || !receiver.requests("/ops").is_empty());
        let request = &receiver.requests("/ops")[0];
        let firing = verified(request, &secret)["firing"].take();
        assert_eq!(
            (&request.node, &firing[0]["title"]),
            (third, &format!("node {sender} is dead").into())
        );
        let (code, text) = status(&nodes, second);
        assert!(code == 2 && text.contains(firing[0]["title"].as_str().unwrap()), "{text}");

        receiver.listen_on(&nodes, second);
        nodes.lab("start", &[sender]);
        receiver.listen_on(&nodes, sender);
        nodes.wait_until("the resolution arrives", || 2 <= receiver.requests("/ops").len());
        let requests = receiver.requests("/ops");
        assert_eq!(
            verified(&requests[1], &secret)["resolved"][0]["id"],
            firing[0]["id"],
            "{requests:?}"
        );
        assert_eq!((requests.len(), status(&nodes, sender).0), (2, 0));
    }
}

#[test]
fn a_short_power_cut_of_all_nodes_is_reported_once_and_is_no_problem_afterwards() {
    let nodes = Nodes::cluster(2, "none");
    nodes.run_with_input(
        "a",
        &["notify", "add", "ops", "--type", "webhook"],
        &format!("{URL}/ops"),
    );
    nodes.wait_until("b has the channel", || nodes.run_json("b", &["notify", "ls"])[0].is_object());
    nodes.lab("kill", &["a"]);
    nodes.lab("kill", &["b"]);
    nodes.lab("start", &["a"]);
    nodes.lab("start", &["b"]);
    let receiver = Receiver::start(&nodes, &["a", "b"]);
    let outages = |list: &str| {
        let messages = receiver.requests("/ops").into_iter();
        let messages = messages.map(|it| serde_json::from_str::<Value>(&it.body).unwrap());
        let alerts = messages.flat_map(|it| it["data"][list].as_array().unwrap().clone());
        alerts.filter(|alert| alert["id"].as_str().unwrap().contains("blackout")).count()
    };
    nodes.wait_until("the outage is reported", || outages("firing") > 0);
    let (_, text) = status(&nodes, "a");
    assert!(!text.contains("was down"), "{text}");
    nodes.wait_until("it is resolved", || outages("resolved") > 0);
    assert_eq!(outages("firing"), 1);
}

mod deep {
    use super::*;

    #[test]
    fn an_outage_is_reported_although_the_receiver_was_down_until_all_nodes_had_restarted() {
        let nodes = Nodes::cluster(2, "none");
        let receiver = Receiver::start(&nodes, &["a"]);
        nodes.run_with_input(
            "a",
            &["notify", "add", "ops", "--type", "webhook"],
            &format!("{URL}/ops"),
        );
        receiver.close_on("a");
        nodes.lab("kill", &["b"]);
        let saved = nodes.data_dir("a").join("undelivered-alerts.json");
        nodes.wait_until("the alert is saved", || {
            fs::read_to_string(&saved).is_ok_and(|it| it.contains("node:b"))
        });
        nodes.lab("kill", &["a"]);
        nodes.lab("start", &["b"]);
        nodes.lab("start", &["a"]);
        receiver.listen_on(&nodes, "a");
        nodes.wait_until("the outage is reported", || {
            receiver
                .requests("/ops")
                .iter()
                .any(|it| it.body.contains("node b is dead") && it.body.contains("it lasted from"))
        });
    }
}
