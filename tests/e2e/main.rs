//! Fizz against real container engines. Needs root, dockerd, docker, docker-registry, podman, nft and
//! busybox-static, dig, dnsmasq, age, pebble, ssh and sshd (Debian: `apt-get install docker.io docker-registry podman netavark
//! aardvark-dns catatonit runc nftables busybox-static iproute2 iptables bind9-dnsutils dnsmasq-base age openssh-client
//! openssh-server pebble`).
//!
//! Each module below is a suite of `tests/run.sh`. Within it, the tests in a module named `smoke` belong to the default
//! run instead, and those in a module named `deep` to the suite `deep-NAME`. See docs/testing.md.
//!
//! The tests run in parallel and share one engine. A runner that gives each test a process of its own starts an engine
//! for each.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod api;
mod backups;
mod cluster;
mod copies;
mod daemon;
mod data;
mod delivery;
mod dns;
mod doctor;
mod firewall;
mod harness;
mod http;
mod ingress;
mod lab;
mod mesh;
mod meshed;
mod monitoring;
mod network;
mod registry;
mod remote;
mod runtime;
mod stacks;
mod wait;
