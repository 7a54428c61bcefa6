//! How long it takes: from nothing to the first acknowledged record, and from three brokers to five with their share of the partitions.

use std::fmt;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::client::kcat;
use crate::containers::Containers;
use crate::grpcurl::Grpcurl;
use crate::incompressible;
use crate::process::finish;

const PARTITIONS: usize = 100;
const PARTITION_BYTES: usize = 10 << 20;
const RECORD_BYTES: usize = 1 << 16;
const TEST: &str = "figures of containers";

/// What was measured.
#[derive(Debug)]
pub struct Figures {
    pub up: Duration,
    /// Since the containers were asked for.
    pub first_record: Duration,
    pub scale_up: Duration,
}

/// On a cluster that is not up.
///
/// # Panics
/// When a client is missing, or anything fails.
pub fn figures(containers: &Containers) -> Figures {
    let grpcurl = Grpcurl::find(containers.grpc(), TEST).expect("scripts/dev/install-test-clients");
    let begun = Instant::now();
    let up = containers.up(&[]);
    let records = json!({ "records": [{ "value": "eA==" }] });
    let first =
        json!({ "topic": "first", "partition": 0, "createTopic": true, "records": records });
    grpcurl.call("thalweg.producer.v1.Producer/Produce", &first);
    let first_record = begun.elapsed();

    let count = PARTITIONS.to_string();
    let arguments =
        ["topic", "create", "bulk", "--partitions", &count, "--replication-factor", "1"];
    containers.thalweg(&arguments).expect_success();
    // One line of base64 letters to a record.
    let line: Vec<u8> =
        incompressible(1, RECORD_BYTES).into_iter().map(|byte| b'A' + byte % 26).collect();
    let mut lines = Vec::with_capacity(PARTITION_BYTES + PARTITION_BYTES / RECORD_BYTES);
    for _ in 0..PARTITION_BYTES / RECORD_BYTES {
        lines.extend_from_slice(&line);
        lines.push(b'\n');
    }
    for partition in 0..PARTITIONS {
        let mut command: Command = kcat(containers.kafka(), TEST).expect("install-test-clients");
        command.args(["-P", "-t", "bulk", "-X", "acks=all", "-p", &partition.to_string()]);
        finish(&mut command, &lines).expect_success();
    }
    let begun = Instant::now();
    containers.run_script("scale-brokers", &["5"]).expect_success();
    Figures { up, first_record, scale_up: begun.elapsed() }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [up, first_record, scale_up] =
            [self.up, self.first_record, self.scale_up].map(|time| time.as_secs_f64());
        write!(
            f,
            "up {up:.1} s, first record acknowledged after {first_record:.1} s; \
             to five brokers with {PARTITIONS} partitions of {} MiB {scale_up:.1} s",
            PARTITION_BYTES >> 20
        )
    }
}
