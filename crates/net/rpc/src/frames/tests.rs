//! Frames over pipes and real sockets, with peers that are slow, silent or wrong.

use bytes::Bytes;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use tokio::io::DuplexStream;
use tokio::net::TcpStream;

use super::*;
use crate::slices::Slices;
use crate::{Routes, Server, ServerHandle, ServerOptions};

const BYTES_MAX: usize = 4 << 20;

fn message(payload: Bytes) -> Slices {
    let mut slices = Slices::default();
    slices.put_bytes(1, payload);
    slices
}

fn split(io: DuplexStream) -> (Messages<Bytes>, Sender) {
    over(io).split(BYTES_MAX)
}

fn over(pipe: DuplexStream) -> Connection {
    Connection { io: Box::new(pipe), caller: None }
}

async fn echo(connection: Connection) {
    let (messages, sender) = connection.split(BYTES_MAX);
    sender.send_all(messages.map_ok(message)).await;
}

fn serve(routes: Routes) -> (ServerHandle, String) {
    let server =
        Server::new(ServerOptions::default()).serve(([127, 0, 0, 1], 0).into(), routes).unwrap();
    let address = server.local_addr().unwrap().to_string();
    (server, address)
}

async fn assert_echoes(connection: Connection, sizes: &[usize]) {
    let sent: Vec<Bytes> =
        sizes.iter().map(|size| (0..=250).cycle().take(*size).collect()).collect();
    let (messages, sender) = connection.split::<Bytes>(BYTES_MAX);
    tokio::spawn(sender.send_all(stream::iter(sent.clone()).map(message).map(Ok)));
    assert!(messages.try_collect::<Vec<_>>().await.unwrap() == sent);
}

#[tokio::test]
async fn messages_arrive_whole_however_the_bytes_are_cut() {
    for pipe_bytes in [1, 7, 9_000] {
        let (client, server) = tokio::io::duplex(pipe_bytes);
        tokio::spawn(echo(over(server)));
        assert_echoes(over(client), &[0, 1, 10_000, 3]).await;
    }
}

#[tokio::test]
async fn frames_and_grpc_share_a_port_and_a_silent_peer_delays_neither() {
    let (_server, address) = serve(Routes::new().with_frames("/any.Service/Method", echo));
    let _silent = TcpStream::connect(&address).await.unwrap();
    assert_echoes(
        connect(&Dialer::default(), &address, Role::Broker).await.unwrap().unwrap(),
        &[5, 3 << 20, 0, 1 << 20, 9],
    )
    .await;
    let call =
        crate::slices::call::<Bytes>(crate::channel(&address).unwrap(), "/no.Such/Method", &());
    assert_eq!(Error::from(call.await.unwrap_err()).code, ErrorCode::UnsupportedVersion);
}

#[tokio::test]
async fn a_server_without_frames_declines() {
    let (_server, address) = serve(Routes::new());
    assert!(connect(&Dialer::default(), &address, Role::Broker).await.unwrap().is_none());
}

#[tokio::test]
async fn a_server_serves_only_the_purposes_that_it_has() {
    let routes = Routes::new().with_frames("/any.Service/Method", |_| async {});
    let both = routes.clone().with_frames_for(Protocol::Fetches, "/any.Service/Other", echo);
    let ((_old, old), (_new, new), dialer) = (serve(routes), serve(both), Dialer::default());
    assert!(connect_for(Protocol::Fetches, &dialer, &old, Role::Broker).await.unwrap().is_none());
    let connection = connect_for(Protocol::Fetches, &dialer, &new, Role::Broker).await;
    assert_echoes(connection.unwrap().unwrap(), &[5]).await;
}

#[tokio::test]
async fn lasting_messages_share_no_memory() {
    for pipe_bytes in [7, 1 << 20] {
        let (client, server) = tokio::io::duplex(pipe_bytes);
        tokio::spawn(echo(over(server)));
        let sent =
            [3, 8_170, 30_000, 1].map(|size| (0..=250).cycle().take(size).collect::<Bytes>());
        let (messages, sender) = over(client).split_lasting::<Bytes>(BYTES_MAX);
        tokio::spawn(sender.send_all(stream::iter(sent.clone()).map(message).map(Ok)));
        let received: Vec<_> = messages.try_collect().await.unwrap();
        assert!(received == sent && received.iter().all(Bytes::is_unique));
    }
}

#[tokio::test]
async fn connections_are_limited_and_end_with_the_server() {
    let (server, address) = serve(Routes::new().with_frames("/any.Service/Method", echo));
    let mut open = Vec::new();
    for _ in 0..serving::CONNECTIONS_MAX {
        open.push(connect(&Dialer::default(), &address, Role::Broker).await.unwrap().unwrap());
    }
    assert!(connect(&Dialer::default(), &address, Role::Broker).await.unwrap().is_none());
    drop(server);
    let (mut messages, _sender) = open.remove(0).split::<Bytes>(BYTES_MAX);
    assert_eq!(messages.try_next().await.unwrap_err().message, "connection aborted");
}

#[tokio::test]
async fn a_shutdown_waits_for_an_append_stream() {
    let routes = Routes::new().with_frames_for(Protocol::Appends, "/any.Service/Method", echo);
    let (server, address) = serve(routes);
    let open = connect_for(Protocol::Appends, &Dialer::default(), &address, Role::Broker).await;
    let (mut messages, sender) = open.unwrap().unwrap().split::<Bytes>(BYTES_MAX);
    let shutdown = tokio::spawn(server.shutdown());
    while tokio::net::TcpStream::connect(&address).await.is_ok() {
        tokio::task::yield_now().await;
    }
    let late = Bytes::from_static(b"late");
    sender.send_all(futures_util::stream::iter([Ok(Slices::of(&late))])).await;
    assert_eq!(messages.try_next().await.unwrap(), Some(late));
    shutdown.await.unwrap();
}

#[tokio::test]
async fn a_bad_frame_is_answered_with_its_cause() {
    let cases: [(&[u8], &str); 5] = [
        (&[9, 0, 0, 0, 0], "unknown kind of frame: 9"),
        (&[0, 255, 255, 255, 255], "the message is too large: 4294967295 bytes"),
        (&[0, 0, 0, 0, 1, 255], "malformed message"),
        (&[0, 0, 0, 0, 9, 1], "the connection ended inside a message"),
        (&[0, 0], "the connection ended inside a message"),
    ];
    for (bytes, cause) in cases {
        let (mut client, server) = tokio::io::duplex(1_000);
        client.write_all(bytes).await.unwrap();
        client.shutdown().await.unwrap();
        echo(over(server)).await;
        let error = split(client).0.try_next().await.unwrap_err();
        assert!(error.message.starts_with(cause), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_connection_gives_its_large_buffer_back() {
    let (client, server) = tokio::io::duplex(1 << 20);
    tokio::spawn(echo(over(server)));
    let (mut messages, sender) = split(client);
    let large = || Ok(message(vec![7; 100_000].into()));
    tokio::spawn(sender.send_all(stream::iter([large(), large()]).chain(stream::pending())));
    messages.try_next().await.unwrap();
    let held = messages.try_next().await.unwrap().unwrap();
    assert!(!held.is_unique(), "a busy connection keeps its buffer");
    tokio::time::timeout(3 * TICK, messages.next()).await.unwrap_err();
    assert!(held.is_unique());
}

#[tokio::test(start_paused = true)]
async fn an_idle_connection_stays_open() {
    let (client, server) = tokio::io::duplex(1_000);
    tokio::spawn(echo(over(server)));
    let (mut messages, sender) = split(client);
    let late = tokio::time::sleep(100 * TICK).map(|()| Ok(message("late".into())));
    tokio::spawn(sender.send_all(late.into_stream()));
    assert_eq!(messages.try_next().await.unwrap().unwrap(), "late");
}

#[tokio::test(start_paused = true)]
async fn a_frozen_peer_ends_both_directions() {
    let ((client, _frozen), begun) = (tokio::io::duplex(1_000), Instant::now());
    let (mut messages, sender) = split(client);
    let sending = tokio::spawn(sender.send_all(stream::repeat_with(|| Ok(message("more".into())))));
    assert_eq!(messages.try_next().await.unwrap_err().code, ErrorCode::NetworkException);
    assert_eq!(begun.elapsed().as_secs(), 15);
    tokio::time::timeout(TICK, sending).await.unwrap().unwrap();
}

#[tokio::test]
async fn the_waking_thread_writes_the_first_messages_and_leaves_a_backlog_to_the_home() {
    let (client, server) = tokio::io::duplex(1_000);
    let ((_unused, sender), (mut messages, _idle)) = (split(client), split(server));
    let (queue, mut queued) = tokio::sync::mpsc::unbounded_channel();
    tokio::spawn(sender.send_all(stream::poll_fn(move |context| queued.poll_recv(context))));
    tokio::task::yield_now().await;

    thalweg_inline::scope(|| {
        ["a", "b", "c"].map(|text| queue.send(Ok(message(text.into()))).unwrap())
    });

    assert_eq!(std::iter::from_fn(|| messages.next().now_or_never()).count(), 2);
    assert_eq!(messages.try_next().await.unwrap().unwrap(), "c");
}
