//! `thalweg topic delete` on the internal topics.

use crate::shell::{Shell, assert_says};

#[test]
fn an_internal_topic_is_deleted_only_with_the_flag_that_names_the_loss() {
    let settings = [("broker.offsets_topic_partitions", "1")];
    let Some((_server, shell)) = Shell::standalone(&settings) else { return };
    shell.ok("topic create orders");
    shell.ok("group reset billing --topic orders --to earliest");

    for (topic, loss) in [
        ("__consumer_offsets", "the committed offsets of every group"),
        ("__transaction_state", "every transactional id"),
        ("__share_group_state", "an internal topic"),
    ] {
        let refusal = shell.fails(&format!("topic delete orders {topic}"), 2);
        assert_says(&refusal, loss);
        assert_says(&refusal, "--accept-data-loss");
    }
    assert_says(&shell.ok("topic list"), "orders");
    assert_says(&shell.ok("group lag billing"), "orders");

    assert_says(&shell.ok("topic delete __consumer_offsets --accept-data-loss"), "deleted");
}
