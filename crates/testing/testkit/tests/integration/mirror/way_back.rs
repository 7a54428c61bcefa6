//! What the way back takes to Kafka besides records, and what it must not.

use thalweg_testkit::{Operator as _, finish};

use super::kafka_source::Scene;
use super::kafka_source::inspector::Isolation::Committed;
use super::{assert_says, lines, produce};

#[test]
#[ignore = "needs scripts/dev/install-kafka; part of make soak"]
fn partitions_and_purges_go_back_but_not_past_a_group_of_kafka() {
    let Some(mut scene) = Scene::<1>::start("mirror: way back", &[]) else { return };
    for step in [
        "create app-repartition 1 retention.ms=-1",
        "create kept 1 retention.ms=-1",
        "commit app-repartition 0 staying 3",
        "commit kept 0 moving 0",
    ] {
        scene.there.ask(step);
    }
    scene.start_copier();
    scene.wait_round(2);
    scene.mirror("sync", "moving");
    scene.mirror("promote", "--all --back --producers-stopped");
    for topic in ["kept", "app-repartition"] {
        produce(&scene.thalweg, topic, 0..10);
        scene.wait_level(topic, 0);
        scene.here.ask(&format!("trim {topic} 0 8"));
    }
    scene.wait("the purge stops at the group", |it| {
        it.there.bounds("app-repartition", 0) == Some((3, 10))
    });
    scene.there.ask("commit app-repartition 0 staying 10");
    scene.wait_level("app-repartition", 0);
    assert_eq!(scene.there.bounds("kept", 0), Some((0, 10)));

    scene.thalweg.ok("topic add-partitions kept --partitions 2");
    finish(&mut scene.thalweg.command_of("produce kept -p 1"), lines(0..5).as_bytes())
        .expect_success();
    scene.here.ask("commit kept 1 moving 4");
    scene.wait("the offset has gone back", |it| {
        it.there.ask("commits").contains(&"moving kept-1 4".to_owned())
    });
    assert_eq!(scene.same("kept", 1, Committed).len(), 5);
    scene.mirror("demote", "--all");
}

#[test]
#[ignore = "needs scripts/dev/install-kafka; part of make soak"]
fn a_group_returns_only_after_what_it_wrote_to_a_topic_that_stays() {
    let Some(mut scene) = Scene::<1>::start("mirror: partial return", &[]) else { return };
    for step in ["create orders 1", "create invoices 1", "commit orders 0 billing 0"] {
        scene.there.ask(step);
    }
    scene.start_copier();
    scene.wait_round(2);
    scene.mirror("sync", "billing");
    scene.mirror("promote", "--all --back --producers-stopped");
    produce(&scene.thalweg, "orders", 0..5);
    scene.wait_level("orders", 0);
    scene.kill_copier();
    produce(&scene.thalweg, "invoices", 0..5);
    scene.here.ask("commit orders 0 billing 5");
    let refusal = scene.try_mirror("demote", "orders --timeout 3s").unwrap_err();
    assert_says(&refusal, &["invoices-0"]);
    assert!(scene.there.ask("commits").contains(&"billing orders-0 0".to_owned()));

    scene.start_copier();
    scene.mirror("demote", "orders");
    scene.mirror("sync", "billing --back");
    assert!(scene.there.ask("commits").contains(&"billing orders-0 5".to_owned()));
    assert_eq!(scene.same("invoices", 0, Committed).len(), 5);
}
