//! Fast senders, slow readers, slow links and dead peers, on a paused clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::poll_fn;
use http_body::Body as _;
use thalweg_types::{Caller, Identity};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::time::{Instant, sleep, timeout};
use tonic::body::Body;
use tower::ServiceExt as _;

use super::rig::{Call, QUIET, Rig, client_on, flood, read, request};
use crate::channel::{connected_by, tuned};
use crate::limits::{ENDLESS_WINDOW_BYTES, FIRST_WINDOW_BYTES, STREAM_WINDOW_BYTES};
use crate::{Requests, ServerOptions, channel_in_memory};

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

fn zeros(bytes: usize) -> Bytes {
    vec![0; bytes].into()
}

/// Takes what a body has, until it has been quiet for a while or `bytes_max` are there.
async fn take(body: &mut Body, bytes_max: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    while bytes.len() < bytes_max
        && let Ok(frame) =
            timeout(QUIET, poll_fn(|context| std::pin::Pin::new(&mut *body).poll_frame(context)))
                .await
    {
        bytes.extend(frame.expect("it goes on").unwrap().into_data().unwrap());
    }
    bytes
}

/// Makes the connection's windows grow, as a fast writer does.
async fn write_fast(call: &mut Call) {
    let frame = zeros(16 * KIB);
    let sent = flood(&mut call.sent, &frame, 16 * MIB / frame.len());
    let (_, taken) = tokio::join!(sent, take(call.served.request.body_mut(), 16 * MIB));
    assert_eq!(taken.len(), 16 * MIB);
}

/// A connection to the server through a proxy with endless buffers. Responses then pass at the rate that the test sets, in bytes a second.
/// After a rate of 0, none ever does.
async fn through_proxy(rig: &Rig, rate: &Arc<AtomicUsize>) -> DuplexStream {
    let (mut from_server, mut to_server) = tokio::io::split(rig.connector.connect().await.unwrap());
    let (near, far) = tokio::io::duplex(KIB);
    let (mut from_client, mut to_client) = tokio::io::split(far);
    let (mut inlet, mut buffer) = tokio::io::duplex(usize::MAX);
    tokio::spawn(async move { tokio::io::copy(&mut from_client, &mut to_server).await });
    tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut inlet).await });
    let rate = Arc::clone(rate);
    tokio::spawn(async move {
        let mut piece = vec![0; MIB];
        let step_bytes = || (rate.load(Ordering::Relaxed) / 100).max(1);
        while let Ok(bytes @ 1..) = buffer.read(&mut piece[..step_bytes()]).await {
            sleep(Duration::from_millis(10)).await;
            if rate.load(Ordering::Relaxed) == 0 {
                std::future::pending::<()>().await;
            }
            let Ok(()) = to_client.write_all(&piece[..bytes]).await else { return };
        }
    });
    near
}

fn send_for_ever(response: tokio::sync::mpsc::Sender<Bytes>) -> tokio::task::JoinHandle<()> {
    let piece = zeros(MIB);
    tokio::spawn(async move { while response.send(piece.clone()).await.is_ok() {} })
}

// ------------------------------------------------------------------- Requests

#[tokio::test(start_paused = true)]
async fn a_window_full_of_the_smallest_frames_makes_the_sender_wait_and_loses_nothing() {
    let mut rig = Rig::new(ServerOptions::default());
    let client = rig.client(FIRST_WINDOW_BYTES).await;
    let mut call = rig.call(&client).await;
    let mut count = 0;
    while flood(&mut call.sent, &Bytes::from(vec![count as u8]), 1).await == 1 {
        count += 1;
    }
    assert_eq!(count, FIRST_WINDOW_BYTES as usize);
    let taken = take(call.served.request.body_mut(), usize::MAX).await;
    assert!(taken.into_iter().eq((0..count).map(|it| it as u8)));
    assert_eq!(flood(&mut call.sent, &zeros(1), 1).await, 1);
}

#[tokio::test(start_paused = true)]
async fn stalled_streams_stop_no_other_and_hold_little_more_than_the_budget() {
    // A quarter of it is for unread bytes.
    let mut rig = Rig::new(ServerOptions { request_bytes_max: 64 * MIB, ..Default::default() });
    let client = rig.client(FIRST_WINDOW_BYTES).await;
    let (mut fast, mut stalled) = (rig.call(&client).await, Vec::new());
    write_fast(&mut fast).await;
    for _ in 0..40 {
        stalled.push(rig.call(&client).await);
    }
    // All at once, while the fast writer keeps the windows large.
    let frame = zeros(KIB);
    let floods = stalled.iter_mut().map(|call| flood(&mut call.sent, &frame, usize::MAX));
    let (counts, ()) = tokio::join!(futures_util::future::join_all(floods), write_fast(&mut fast));
    let unread_bytes = counts.iter().sum::<usize>() * KIB;
    assert!((4 * MIB..20 * MIB).contains(&unread_bytes), "{counts:?}");
    write_fast(&mut fast).await;
}

#[tokio::test(start_paused = true)]
async fn only_a_fast_sender_gets_a_large_window() {
    let mut rig = Rig::new(ServerOptions::default());
    let client = rig.client(FIRST_WINDOW_BYTES).await;
    let mut call = rig.call(&client).await;
    write_fast(&mut call).await;
    assert!(flood(&mut call.sent, &zeros(KIB), usize::MAX).await > 2 * KIB);
    sleep(Duration::from_secs(60)).await;
    let mut later = rig.call(&client).await;
    assert_eq!(flood(&mut later.sent, &zeros(KIB), usize::MAX).await, 63);
}

#[tokio::test(start_paused = true)]
async fn large_requests_of_streams_wait_until_earlier_ones_are_dropped() {
    // One user's streams have a quarter of it, and so room for two of these requests.
    let mut rig = Rig::new(ServerOptions { request_bytes_max: 144 * MIB, ..Default::default() });
    let client = rig.client(FIRST_WINDOW_BYTES).await;
    let (mut ends, mut readers) = (Vec::new(), Vec::new());
    for bytes in [15 * MIB, 15 * MIB, 15 * MIB, KIB] {
        let Call { mut sent, received, served } = rig.call(&client).await;
        let message = [&[0][..], &(bytes as u32).to_be_bytes(), &zeros(bytes)].concat();
        sent.send_data(message.into(), false).unwrap();
        let mut requests = Requests::new(tonic::Request::from_http(served.request));
        // The stream stays open and idle afterwards.
        readers.push(tokio::spawn(async move { (requests.next::<Bytes>().await, requests) }));
        ends.push((sent, received, served.response));
        sleep(QUIET).await;
    }
    sleep(Duration::from_secs(100)).await;
    let are_read: Vec<_> = readers.iter().map(|reader| reader.is_finished()).collect();
    assert_eq!(are_read, [true, true, false, true]);
    let (first, _idle) = readers.remove(0).await.unwrap();
    drop(first);
    assert_eq!(readers.remove(1).await.unwrap().0.unwrap().unwrap().len(), 15 * MIB);
}

#[tokio::test(start_paused = true)]
async fn the_frozen_writers_of_one_user_leave_room_for_those_of_another() {
    let mut rig = Rig::new(ServerOptions::default());
    let client = rig.client(FIRST_WINDOW_BYTES).await;
    let (mut ends, mut readers) = (Vec::new(), Vec::new());
    let frozen = [("frozen", 20 * MIB, KIB); 8].into_iter();
    for (user, bytes, sent_bytes) in frozen.chain([("frozen", MIB, MIB), ("other", MIB, MIB)]) {
        let Call { mut sent, received, mut served } = rig.call(&client).await;
        let message = [&[0][..], &(bytes as u32).to_be_bytes(), &zeros(sent_bytes)].concat();
        sent.send_data(message.into(), false).unwrap();
        let caller = Caller { identity: Identity::user(user), ..Caller::local() };
        served.request.extensions_mut().insert(Arc::new(caller));
        let mut requests = Requests::new(tonic::Request::from_http(served.request));
        readers.push(tokio::spawn(async move { requests.next::<Bytes>().await }));
        ends.push((sent, received, served.response));
        sleep(Duration::from_millis(100)).await;
    }
    sleep(QUIET).await;
    assert!(readers[9].is_finished() && !readers[8].is_finished());
    assert_eq!(readers.remove(9).await.unwrap().unwrap().unwrap().len(), MIB);
}

// ------------------------------------------------------------------- Responses

#[tokio::test(start_paused = true)]
async fn our_channel_outlasts_a_window_full_of_small_responses() {
    let mut rig = Rig::new(ServerOptions::default());
    let mut response =
        channel_in_memory(rig.connector.clone()).oneshot(request(Body::empty())).await.unwrap();
    let served = rig.served().await;
    for _ in 0..50_000 {
        served.response.send(zeros(10)).await.unwrap();
    }
    sleep(QUIET).await;
    assert_eq!(take(response.body_mut(), usize::MAX).await.len(), 500_000);
}

#[tokio::test(start_paused = true)]
async fn both_ends_keep_a_slow_link_and_use_it_fully() {
    for bytes_per_second in [12_500, 125_000, 625_000] {
        let mut rig = Rig::new(ServerOptions::default());
        let io = through_proxy(&rig, &Arc::new(AtomicUsize::new(bytes_per_second))).await;
        let io = parking_lot::Mutex::new(Some(io));
        let endpoint = tuned(tonic::transport::Endpoint::from_static("http://test"));
        let channel = connected_by(&endpoint, move |_| {
            std::future::ready(Ok(Box::new(io.lock().take().expect("it connects once")) as _))
        });
        let mut response = channel.clone().oneshot(request(Body::empty())).await.unwrap();
        let (sender, began) = (send_for_ever(rig.served().await.response), Instant::now());
        // While the program reads nothing, the client pings too.
        sleep(Duration::from_secs(25)).await;
        let mut bytes = 0;
        while bytes < 100 * bytes_per_second {
            assert!(!sender.is_finished(), "{bytes_per_second}: after {:?}", began.elapsed());
            bytes += take(response.body_mut(), 1).await.len();
        }
        let seconds = began.elapsed().as_secs();
        // The window is full during most of the pause on the fastest of these links.
        let idle_seconds = 25_usize.saturating_sub(STREAM_WINDOW_BYTES as usize / bytes_per_second);
        assert!(seconds < 110 + idle_seconds as u64, "{bytes_per_second}: {seconds}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_client_is_noticed_in_the_stated_time() {
    for (window_bytes, rate, is_reading, seconds) in [
        (STREAM_WINDOW_BYTES, 125_000, false, 5..=15),
        (STREAM_WINDOW_BYTES, 125_000, true, 13..=17),
        (STREAM_WINDOW_BYTES, 5_000_000, true, 40..=45),
        // Like nginx while its own client pauses.
        (ENDLESS_WINDOW_BYTES, 125_000, true, 600..=615),
    ] {
        let (mut rig, rate) = (Rig::new(ServerOptions::default()), Arc::new(rate.into()));
        let client = client_on(through_proxy(&rig, &rate).await, window_bytes).await;
        let Call { sent: _open, mut received, served } = rig.call(&client).await;
        if is_reading {
            send_for_ever(served.response.clone());
        }
        let _ = timeout(Duration::from_secs(8), read(&mut received, usize::MAX)).await;
        rate.store(0, Ordering::Relaxed);
        let died_at = Instant::now();
        served.response.closed().await;
        assert!(seconds.contains(&died_at.elapsed().as_secs()), "{:?}", died_at.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn haproxy_may_leave_a_ping_unread_for_ten_minutes_and_a_library_may_not() {
    // grpcio and grpc-java turn pushes off too, but allow no streams.
    for (streams_max, seconds) in [(100, 600..=615), (0, 15..=15)] {
        let (mut rig, rate) = (Rig::new(ServerOptions::default()), Arc::new(0.into()));
        let mut builder = h2::client::Builder::new();
        builder.enable_push(false).max_concurrent_streams(streams_max);
        let io = through_proxy(&rig, &rate).await;
        let (mut client, connection) = builder.handshake::<_, Bytes>(io).await.unwrap();
        tokio::spawn(connection);
        let (_open, began) = (client.send_request(request(()), false).unwrap(), Instant::now());
        rig.served().await.response.closed().await;
        assert!(seconds.contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_fast_link_that_turns_slow_is_kept() {
    let (mut rig, rate) = (Rig::new(ServerOptions::default()), Arc::new(5_000_000.into()));
    let client = client_on(through_proxy(&rig, &rate).await, STREAM_WINDOW_BYTES).await;
    let Call { sent: _open, mut received, served } = rig.call(&client).await;
    send_for_ever(served.response);
    read(&mut received, 20 * MIB).await.unwrap();
    rate.store(125_000, Ordering::Relaxed);
    read(&mut received, 10 * MIB).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_streams_of_a_slow_link_take_turns() {
    let (mut rig, rate) = (Rig::new(ServerOptions::default()), Arc::new(125_000.into()));
    let client = client_on(through_proxy(&rig, &rate).await, STREAM_WINDOW_BYTES).await;
    let (busy, mut other) = (rig.call(&client).await, rig.call(&client).await);
    send_for_ever(busy.served.response);
    sleep(Duration::from_secs(10)).await;
    other.served.response.send(zeros(100)).await.unwrap();
    timeout(Duration::from_secs(5), read(&mut other.received, 100)).await.unwrap().unwrap();
}
