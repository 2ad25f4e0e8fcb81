//! Requests that share streams over loopback. Bob answers each number with the same number.

use std::{
    cell::Cell,
    future::{pending, ready},
    time::Duration,
};

use futures_util::{StreamExt, future::join_all, stream::unfold};
use tokio::{sync::Notify, time::timeout};

use super::peers::{Server, bob};
use crate::stream::{Purpose, ReusedStreams, SecureStream, read_message, write_message};

const TIME_LIMIT: Duration = Duration::from_secs(8);

/// Alice's streams to Bob.
struct Client {
    server: Server,
    streams: ReusedStreams,
    opened: Cell<usize>,
}

impl Client {
    async fn start() -> Self {
        let server = Server::start().await;
        // A receipt that is late on a busy machine must not change the number of streams.
        let streams = ReusedStreams::new(0, 2 * TIME_LIMIT);
        Self { server, streams, opened: Cell::new(0) }
    }

    async fn ask(&self, number: u32) -> Result<u32, String> {
        let open = async {
            self.opened.set(self.opened.get() + 1);
            let dialled = self.server.connect().await;
            dialled.map(|(stream, _)| stream).map_err(|error| error.to_string())
        };
        self.streams.request(bob().id(), Purpose::WithdrawEndpoint, &number, open).await
    }

    /// Runs a test while Bob passes each stream that he accepts to `serve`.
    async fn run<Served: Future<Output = ()>>(
        &self,
        serve: impl Fn(SecureStream) -> Served,
        test: impl Future<Output = ()>,
    ) {
        let accepted =
            unfold((), |()| async { Some((self.server.accept().await.ok()?.0, ())) }).fuse();
        tokio::select! {
            () = accepted.for_each_concurrent(None, serve) => panic!("a handshake has failed"),
            result = timeout(TIME_LIMIT, test) => result.unwrap(),
        }
    }

    async fn ask_three_times(&self) {
        for number in 0..3 {
            assert_eq!(self.ask(number).await, Ok(number));
        }
    }
}

async fn echo(streams: &ReusedStreams, stream: SecureStream) {
    drop(streams.serve(stream, || true, ready::<u32>).await);
}

/// What release 0.5 does before it closes a stream.
async fn answer_once(stream: &mut SecureStream) {
    let number: u32 = read_message(stream, 10).await.unwrap();
    write_message(stream, &number, 10).await.unwrap();
}

#[tokio::test]
async fn requests_in_a_row_share_a_stream() {
    let client = Client::start().await;
    let streams = ReusedStreams::default();
    client.run(|stream| echo(&streams, stream), client.ask_three_times()).await;
    assert_eq!(client.opened.get(), 1);
}

#[tokio::test]
async fn concurrent_requests_have_their_own_streams_and_reuse_them() {
    let client = Client::start().await;
    let streams = ReusedStreams::default();
    let test = async {
        for _ in 0..3 {
            let answers = join_all((0..5).map(|number| client.ask(number))).await;
            assert_eq!(answers, [Ok(0), Ok(1), Ok(2), Ok(3), Ok(4)]);
        }
    };
    client.run(|stream| echo(&streams, stream), test).await;
    assert_eq!(client.opened.get(), 5);
}

#[tokio::test]
async fn a_server_that_closes_after_one_answer_gets_a_new_stream_for_each_request() {
    let client = Client::start().await;
    let serve = |mut stream: SecureStream| async move { answer_once(&mut stream).await };
    client.run(serve, client.ask_three_times()).await;
    assert_eq!(client.opened.get(), 3);
}

#[tokio::test]
async fn a_client_that_closes_after_one_answer_is_served() {
    let client = Client::start().await;
    let streams = ReusedStreams::default();
    let ask = async {
        let (mut stream, _) = client.server.connect().await.unwrap();
        write_message(&mut stream, &7_u32, 10).await.unwrap();
        read_message::<u32>(&mut stream, 10).await.unwrap()
    };
    let serve = async {
        let (stream, _, _) = client.server.accept().await.unwrap();
        streams.serve(stream, || true, ready::<u32>).await
    };
    let (answer, served) = tokio::join!(ask, serve);
    assert_eq!((answer, served), (7, Ok(())));
}

#[tokio::test]
async fn a_stream_that_has_become_silent_is_replaced() {
    let client = Client { streams: ReusedStreams::default(), ..Client::start().await };
    let serve = |mut stream: SecureStream| async move {
        answer_once(&mut stream).await;
        pending::<()>().await;
    };
    client.run(serve, client.ask_three_times()).await;
    assert_eq!(client.opened.get(), 3);
}

#[tokio::test]
async fn a_server_with_too_many_idle_streams_closes_further_ones() {
    let client = Client::start().await;
    let streams = ReusedStreams::new(0, TIME_LIMIT);
    client.run(|stream| echo(&streams, stream), client.ask_three_times()).await;
    assert_eq!(client.opened.get(), 3);
}

#[tokio::test]
async fn a_peer_that_is_no_longer_admitted_needs_a_new_handshake() {
    let client = Client::start().await;
    let streams = &ReusedStreams::default();
    let serve = |stream: SecureStream| async move {
        drop(streams.serve(stream, || false, ready::<u32>).await);
    };
    client.run(serve, client.ask_three_times()).await;
    assert_eq!(client.opened.get(), 3);
}

#[tokio::test]
async fn the_answer_to_a_cancelled_request_is_not_taken_for_that_of_the_next() {
    let client = Client::start().await;
    let streams = &ReusedStreams::default();
    let has_arrived = &Notify::new();
    let is_cancelled = &Notify::new();
    let answer_to = move |number: u32| async move {
        if number == 1 {
            has_arrived.notify_one();
            is_cancelled.notified().await;
        }
        number
    };
    let serve = move |stream: SecureStream| async move {
        drop(streams.serve(stream, || true, answer_to).await);
    };
    let test = async {
        assert_eq!(client.ask(0).await, Ok(0));
        tokio::select! {
            answer = client.ask(1) => panic!("{answer:?}"),
            () = has_arrived.notified() => {}
        }
        is_cancelled.notify_one();
        assert_eq!(client.ask(2).await, Ok(2));
    };
    client.run(serve, test).await;
    assert_eq!(client.opened.get(), 2);
}
