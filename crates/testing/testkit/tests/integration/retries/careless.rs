//! A writer without ids that believes each call's status, and leaves retries to gRPC.

use thalweg_testkit::checker::{Kind, Verdict};
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Shape, under_careless_writer, wait_until};

use super::run;

const TOPIC: (&str, i32) = ("orders", 12);

/// One broker of two stands still, and it and the gateway are killed while a call waits for it.
fn verdict(test: &str, bug: Option<&str>) -> Option<Verdict> {
    let mut cluster = Cluster::prepare(test, &Shape::new(1, 2, 1).direct())?;
    let (broker, gateway) = (Party::Broker(2), Party::Gateway(1));
    cluster.set_variable(gateway, "THALWEG_PLANTED_BUG", bug);
    cluster.start_all();
    run(&cluster, "topic create orders --partitions 12 --replication-factor 1", "");
    Some(under_careless_writer(TOPIC, cluster.grpc(1), |call_count| {
        let wait_for_calls = |more| {
            let count = call_count() + more;
            wait_until("calls have ended", || call_count() >= count);
        };
        wait_for_calls(4);
        cluster.pause(broker);
        wait_for_calls(2);
        let appended = || cluster.metric(Party::Broker(1), "thalweg_broker_records_in_total");
        let before = appended();
        wait_until("a further call is stored in part", || appended() > before);
        cluster.kill(gateway);
        // Otherwise it would still store the batches that have timed out.
        cluster.kill(broker);
        cluster.restart(broker);
        cluster.restart(gateway);
        wait_for_calls(4);
    }))
}

#[test]
fn every_record_of_a_call_that_succeeds_is_stored_once() {
    let Some(verdict) = verdict("a careless writer", None) else { return };
    verdict.expect_sound();
    assert!(verdict.acknowledged > 0 && verdict.failed > 0 && verdict.unknown > 0, "{verdict}");
}

#[test]
fn the_checker_finds_a_false_success_and_a_doubled_retry() {
    // An optimised program has no planted bugs.
    if std::env::var_os("THALWEG_BIN").is_some() {
        return;
    }
    for (bug, kind) in [("M134", Kind::Lost), ("M135", Kind::Duplicate)] {
        let Some(verdict) = verdict(&format!("a careless writer, {bug}"), Some(bug)) else {
            return;
        };
        assert!(verdict.count(&[kind]) > 0, "{bug}: {verdict}");
    }
}
