//! What calls may make as the budget fills, before real HTTP/2 clients.

use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use h2::Reason;
use tokio::time::{sleep, timeout};

use super::stall::STALL_TIME;
use super::*;
use crate::ServerOptions;
use crate::limits::FIRST_WINDOW_BYTES;
use crate::server::rig::{Call, QUIET, Rig, read};

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;
const WINDOW: usize = FIRST_WINDOW_BYTES as usize;

fn outlet_of(budget: &Budget, user: &str) -> Outlet {
    let outlet = Outlet::default();
    outlet.charge_to(budget, &user.into());
    outlet
}

/// A stream on a connection of its own.
async fn stream(rig: &mut Rig, budget: &Budget, user: &str) -> Call {
    let client = rig.client(FIRST_WINDOW_BYTES).await;
    let call = rig.call(&client).await;
    call.served.outlet.charge_to(budget, &user.into());
    call
}

async fn send(call: &Call, bytes: usize) {
    call.served.response.send(Bytes::from(vec![0; bytes])).await.unwrap();
    sleep(Duration::from_millis(1)).await;
}

#[test]
fn messages_shrink_as_the_table_says_and_one_user_leaves_half_to_the_others() {
    let budget = Budget::new(256 * MIB);
    let (greedy, other) = (outlet_of(&budget, "a"), outlet_of(&budget, "b"));
    let mut held = greedy.lease(0);
    // Without HTTP/2, a client is assumed to have room for 32 KiB.
    for (held_mib, sizes) in [
        (63, [Some(MIB), Some(MIB), Some(MIB)]),
        (65, [Some(32 * KIB), Some(32 * KIB), Some(100 * KIB)]),
        (97, [Some(32 * KIB), Some(32 * KIB), None]),
        (129, [None, None, None]),
    ] {
        held.resize(held_mib * MIB);
        let size = |first_bytes| greedy.try_lease(first_bytes, MIB).map(|lease| lease.bytes());
        assert_eq!([KIB, 10 * KIB, 100 * KIB].map(size), sizes, "{held_mib}");
    }
    assert!(greedy.try_lease(KIB, 2 * KIB).is_some());
    assert_eq!(other.try_lease(10 * MIB, MIB).map(|lease| lease.bytes()), Some(10 * MIB));
    drop(held);
    assert_eq!(budget.figures().bytes, 0);
    assert!(greedy.try_lease(500 * MIB, MIB).is_some(), "no record is too large for ever");
}

#[test]
fn a_user_may_keep_half_of_what_the_others_leave() {
    let budget = Budget::new(1_000);
    let (mut first, mut second) = (budget.share(&"a".into()), budget.share(&"b".into()));
    assert_eq!([501, 500].map(|bytes| first.try_resize(bytes)), [false, true]);
    assert_eq!([251, 250].map(|bytes| second.try_resize(bytes)), [false, true]);
    drop((first, second));
    assert_eq!(budget.figures().bytes, 0);
}

#[test]
fn a_budget_may_leave_less_to_the_others() {
    let budget = Budget::leaving(16, 1_600);
    let (mut first, mut second) = (budget.share(&"a".into()), budget.share(&"b".into()));
    assert_eq!(
        [1_501, 750, 1_501, 1_500].map(|it| first.try_resize(it)),
        [false, true, false, true]
    );
    assert_eq!([94, 93].map(|bytes| second.try_resize(bytes)), [false, true]);
}

#[test]
fn a_call_that_drops_its_wait_and_returns_does_not_pass_a_newer_one() {
    let budget = Budget::new(16 * MIB);
    let held = outlet_of(&budget, "a").lease(8 * MIB);
    let outlets = [(); 3].map(|()| outlet_of(&budget, "a"));
    let wait = |number: usize| {
        let mut wait = Box::pin(outlets[number].wait_for_lease(MIB, MIB));
        assert!((&mut wait).now_or_never().is_none());
        wait
    };
    let [front, old, mut new] = [0, 1, 2].map(wait);
    drop(old);
    let mut old = wait(1);
    drop((front, held));
    assert!((&mut old).now_or_never().is_none());
    assert!((&mut new).now_or_never().is_some());
    assert!(old.now_or_never().is_some());
}

#[tokio::test(start_paused = true)]
async fn when_memory_is_short_a_stream_gets_its_window_until_it_shows_that_it_reads() {
    let (mut rig, budget) = (Rig::new(ServerOptions::default()), Budget::new(64 * MIB));
    let _held = outlet_of(&budget, "a").lease(17 * MIB);
    let (mut call, before) = (stream(&mut rig, &budget, "a").await, budget.figures().bytes);
    let outlet = call.served.outlet.clone();
    outlet.ready(false).await;
    assert_eq!(outlet.size(MIB), WINDOW);
    send(&call, WINDOW + 100).await;
    assert!(timeout(10 * STALL_TIME, outlet.ready(false)).await.is_err());
    assert_eq!(budget.figures().bytes, before, "the rest of a message is copied, and not counted");

    read(&mut call.received, WINDOW + 100).await.unwrap();
    for _ in 0..100 {
        outlet.ready(false).await;
        let bytes = outlet.size(MIB);
        call.served.response.send(Bytes::from(vec![0; bytes])).await.unwrap();
        read(&mut call.received, bytes).await.unwrap();
    }
    assert_eq!((outlet.size(MIB), outlet.is_fast()), (MIB, true));
}

#[tokio::test(start_paused = true)]
async fn a_stalled_stream_is_ended_only_for_a_call_that_needs_its_memory() {
    let (mut rig, budget) = (Rig::new(ServerOptions::default()), Budget::new(16 * MIB));
    let mut stalled = stream(&mut rig, &budget, "a").await;
    let mut slow = stream(&mut rig, &budget, "a").await;
    let mut of_other = stream(&mut rig, &budget, "b").await;
    for (call, bytes) in [(&stalled, 4 * MIB), (&slow, 2 * MIB), (&of_other, MIB)] {
        send(call, bytes).await;
    }
    sleep(10 * STALL_TIME).await;
    assert_eq!(budget.figures().ended_count, 0);

    let reading = tokio::spawn(async move {
        for _ in 0..20 {
            read(&mut slow.received, WINDOW).await.unwrap();
            sleep(QUIET).await;
        }
    });
    sleep(QUIET).await;
    let waiting = outlet_of(&budget, "a");
    assert!(waiting.wait_for_lease(MIB, MIB).now_or_never().is_none());
    timeout(2 * STALL_TIME, waiting.wait_for_lease(MIB, MIB)).await.unwrap();
    let ended = read(&mut stalled.received, 4 * MIB).await.unwrap_err();
    assert_eq!(ended.reason(), Some(Reason::ENHANCE_YOUR_CALM));
    reading.await.unwrap();
    drop(slow.sent);
    read(&mut of_other.received, MIB).await.unwrap();
    sleep(QUIET).await;
    assert_eq!(
        budget.figures(),
        Figures { bytes: 0, bytes_max: 16 * MIB, waiting_count: 0, ended_count: 1 }
    );
}
