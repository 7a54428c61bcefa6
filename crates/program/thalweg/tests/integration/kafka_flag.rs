//! `produce` and `consume` with `--kafka`, against a cluster that has no gRPC port.

use std::process::Command;

use serde_json::Value;
use thalweg_test_broker::{Call, Fault, Options, TestBroker};
use thalweg_testkit::{Finished, finish};
use thalweg_types::{ErrorCode, Offset};
use tokio::runtime::Runtime;

struct Shell {
    broker: TestBroker,
    address: String,
    _runtime: Runtime,
}

impl Shell {
    fn new() -> Self {
        Self::with(Options::default())
    }

    fn with(options: Options) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let broker = runtime.block_on(TestBroker::start_with(options));
        let address = runtime.block_on(async { broker.address() });
        Self { broker, address, _runtime: runtime }
    }

    fn run(&self, line: &str, input: &str) -> Finished {
        let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
        finish(command.args(line.split(' ')).args(["--kafka", &self.address]), input.as_bytes())
    }

    fn ok(&self, line: &str) -> String {
        self.run(line, "").expect_success()
    }
}

#[test]
fn lines_are_stored_once_through_faults_and_read_from_any_position() {
    let shell = Shell::new();
    shell.broker.once(Call::Produce, Fault::CloseAfterApplying);
    shell.broker.once(Call::Produce, Fault::Error(ErrorCode::NotLeaderOrFollower));
    let produce = "produce t --create-topic --key-separator :: --output json";
    let facts = shell.run(produce, "a::b::c\nplain\n::x\n").expect_success();
    assert_eq!(serde_json::from_str::<Value>(&facts).unwrap()["records"], 3);

    let stored =
        shell.broker.records("t").into_iter().map(|record| (record.key, record.value.unwrap()));
    let expected = [(Some("a"), "b::c"), (None, "plain"), (Some(""), "x")];
    assert!(stored.eq(expected.map(|(key, value)| (key.map(Into::into), value.into()))));
    assert_eq!(shell.ok("consume t"), "b::c\nplain\nx\n");
    assert_eq!(shell.ok("consume t --from -2"), "plain\nx\n");
    assert_eq!(shell.ok("consume t --from 1 --count 1 --follow"), "plain\n");
}

#[test]
fn lines_without_a_key_go_to_each_partition_in_turn() {
    let shell = Shell::new();
    shell.broker.create_topic("t", 3);
    shell.run("produce t --batch-bytes 30", "a\nb\nc\nd\ne\nf\ng\n").expect_success();
    let read = [0, 1, 2].map(|index| shell.ok(&format!("consume t --partition {index}")));
    assert_eq!(read, ["a\nb\ng\n", "c\nd\n", "e\nf\n"]);
}

#[test]
fn a_member_commits_only_what_it_has_written_in_either_protocol() {
    let shell = Shell::new();
    shell.run("produce t --create-topic", "a\nb\nc\nd\n").expect_success();
    for protocol in ["consumer", "classic"] {
        let member =
            format!("consume t --group {protocol} --protocol {protocol} --assignor range --count");
        assert_eq!(shell.ok(&format!("{member} 3")), "a\nb\nc\n");
        assert_eq!(shell.broker.committed(protocol, "t", 0), Some(Offset(3)));
        assert_eq!(shell.ok(&format!("{member} 1")), "d\n");
    }
}

#[test]
fn a_member_falls_back_to_the_classic_protocol_unless_it_is_told_the_other() {
    let shell = Shell::with(Options { has_consumer_protocol: false, ..Options::default() });
    shell.run("produce t --create-topic", "a\n").expect_success();
    for flags in ["--group a", "--group b --assignor range", "--group c --assignor sticky"] {
        assert_eq!(shell.ok(&format!("consume t --count 1 {flags}")), "a\n");
    }
    let refused = shell.run("consume t --group d --protocol consumer", "");
    assert!(refused.stderr.contains("only the classic group protocol"), "{}", refused.stderr);
}

#[test]
fn failures_name_their_cause_and_mistakes_end_with_two() {
    let shell = Shell::new();
    shell.broker.create_topic("t", 1);
    shell.broker.from_now(Call::Produce, Fault::Error(ErrorCode::NotEnoughReplicas));
    for (line, code, said) in [
        ("consume absent", 1, "UNKNOWN_TOPIC_OR_PARTITION"),
        ("produce t --delivery-timeout 500ms", 1, "1 records were not acknowledged within 0.5 s"),
        ("produce t --acks 1", 1, "thalweg: line 1, partition 0: "),
        ("produce t --partition 1", 2, "no partition 1"),
        ("produce t --partition 0 --expected-offset 0", 2, "cannot be used with"),
        ("consume t --sasl-mechanism PLAIN", 2, "needs --user"),
    ] {
        let finished = shell.run(line, "a\n");
        assert_eq!(finished.status.code(), Some(code), "{line}: {}", finished.stderr);
        assert!(finished.stderr.contains(said), "{line}: {}", finished.stderr);
    }
}
