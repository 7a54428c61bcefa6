//! The client commands of `thalweg`, on a server or a cluster alike.

use std::process::Command;

use serde_json::Value;

use crate::cluster::Cluster;
use crate::process::finish;
use crate::server::Server;
use crate::wait::wait_repeatable;

/// Runs commands that must succeed. A `line` is split at white space.
pub trait Operator {
    fn command_of(&self, line: &str) -> Command;

    /// The command's standard output.
    fn ok(&self, line: &str) -> String {
        finish(&mut self.command_of(line), b"").expect_success()
    }

    /// The objects that the command prints, one a line or as an array.
    fn json(&self, line: &str) -> Vec<Value> {
        let output = self.ok(&format!("{line} --output json"));
        let values = serde_json::Deserializer::from_str(&output).into_iter();
        let objects = values.flat_map(|value| match value.expect("the output is JSON") {
            Value::Array(objects) => objects,
            object => vec![object],
        });
        objects.collect()
    }

    /// A partition as `topic describe` shows it.
    fn partition(&self, topic: &str, partition: i32) -> Value {
        let index = usize::try_from(partition).expect("partitions count from 0");
        self.json(&format!("topic describe {topic}"))[0]["partitions"][index].take()
    }

    /// Waits until the partition's leader reports it.
    fn end_offset(&self, topic: &str, partition: i32) -> i64 {
        let mut end = None;
        wait_repeatable("the partition has a leader", || {
            end = self.partition(topic, partition)["end_offset"].as_i64();
            end.is_some()
        });
        end.expect("the wait has ended")
    }

    fn wait_in_sync(&self, topic: &str, partition: i32, replica_count: usize) {
        wait_repeatable(&format!("{replica_count} replicas of {topic} are in sync"), || {
            let described = self.partition(topic, partition);
            described["in_sync_replicas"].as_array().map(Vec::len) == Some(replica_count)
        });
    }
}

impl Operator for Server {
    fn command_of(&self, line: &str) -> Command {
        self.command(&line.split_whitespace().collect::<Vec<_>>())
    }
}

impl Operator for Cluster {
    fn command_of(&self, line: &str) -> Command {
        self.command(&line.split_whitespace().collect::<Vec<_>>())
    }
}
