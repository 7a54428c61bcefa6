//! `dlq redrive`, whose dry run must refuse whatever the real one does.

use thalweg_proto::queue::v1::queue_client::QueueClient;
use thalweg_proto::queue::v1::{SettleRequest, Settlement, TakeRequest, Verdict};

use super::stage::{ADMIN, BLIND, SEEING, Stage, by};
use crate::shell::assert_says;

const REDRIVE: &str = "dlq redrive workers";

const NEEDED: [&str; 5] = [
    "describe --group workers",
    "read --group workers.dead-letters",
    "write --transactional-id workers.dead-letters",
    "read --topic *",
    "write --topic jobs",
];

#[test]
fn a_redrive_and_its_dry_run_refuse_alike_and_keep_the_letters_of_hidden_topics() {
    let Some(stage) = Stage::empty() else { return };
    stage.admin("queue create workers --topic jobs --topic secret");
    give_up(&stage, "jobs");
    let pending = || stage.admin_json("dlq list workers").as_array().expect("a list").len();
    let refused = |user, flags: &str, code| {
        for dry in ["--dry-run", ""] {
            stage.run(user, &format!("{REDRIVE} {flags} {dry}"), code);
        }
    };
    stage.admin("topic create compacted -c cleanup.policy=compact");
    stage.admin("topic create small -c max.message.bytes=100");
    stage.create_mirror("copy");
    for topic in ["nowhere", "__audit", "compacted", "small", "copy"] {
        refused(ADMIN, &format!("--to {topic}"), 1);
    }
    stage.with(&NEEDED, || {
        NEEDED.iter().for_each(|grant| stage.without(grant, || refused(SEEING, "", 1)));
        assert_eq!(pending(), 1);
        assert_says(&stage.run(BLIND, &format!("{REDRIVE} --dry-run"), 0), "would write 1 record");
        assert_says(&stage.run(BLIND, REDRIVE, 0), "wrote 1 record to jobs");

        give_up(&stage, "secret");
        refused(BLIND, "", 2);
        refused(BLIND, "--skip-missing", 2);
        assert_eq!(pending(), 1);
        stage.with(&["write --topic secret"], || {
            assert_says(&stage.whole(REDRIVE), "wrote 1 record to secret");
        });
    });
    assert_eq!(pending(), 0);
}

/// Writes a job to the topic, and rejects it.
fn give_up(stage: &Stage, topic: &str) {
    stage.admin(&format!("produce {topic} --file {}", stage.write("job", &"x".repeat(200))));
    stage.call(async |channel| {
        let (mut queue, group_id) = (QueueClient::new(channel), "workers".to_owned());
        let take = TakeRequest {
            group_id: group_id.clone(),
            topics: vec![topic.to_owned()],
            max_wait_ms: 30_000,
            ..Default::default()
        };
        let taken = queue.take(by(ADMIN, take)).await?.into_inner().deliveries;
        let (verdict, rejected) = (Verdict::Reject.into(), taken.into_iter());
        let settlements =
            rejected.map(|it| Settlement { token: it.token, verdict, ..Default::default() });
        queue
            .settle(by(ADMIN, SettleRequest { group_id, settlements: settlements.collect() }))
            .await
    });
    thalweg_testkit::wait_until("the dead letter is written", || {
        stage.admin("dlq list workers").contains(topic)
    });
}
