//! What the way back takes to Kafka besides records, and what it must not.

use thalweg_testkit::{Operator as _, finish};

use super::kafka_source::Scene;
use super::kafka_source::inspector::Isolation::Committed;
use super::{lines, produce};

#[test]
#[ignore = "needs scripts/install-kafka; part of make soak"]
fn partitions_and_purges_go_back_but_not_past_a_group_of_kafka() {
    let Some(mut scene) = Scene::<1>::start("mirror: way back", &[]) else { return };
    for step in [
        "create purged 1 retention.ms=-1",
        "create kept 1",
        "commit purged 0 staying 3",
        "commit kept 0 moving 0",
    ] {
        scene.there.ask(step);
    }
    scene.start_copier();
    scene.wait_round(2);
    scene.mirror("sync", "moving");
    scene.mirror("promote", "--all --back --producers-stopped");
    for topic in ["kept", "purged"] {
        produce(&scene.thalweg, topic, 0..10);
        scene.wait_level(topic, 0);
        scene.here.ask(&format!("trim {topic} 0 8"));
    }
    scene.wait("the purge stops at the group", |it| it.there.bounds("purged", 0) == Some((3, 10)));
    scene.there.ask("commit purged 0 staying 10");
    scene.wait_level("purged", 0);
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
