//! The command line, and Apache Kafka's tool for segments, on a log full of holes.

use serde_json::Value;
use thalweg_testkit::{KafkaTools, Operator as _, RecordLine, finish};

use super::calls::{Log, TOPIC, assert_same, now_ms};
use super::holes::Holes;

#[test]
fn the_command_line_works_on_a_log_full_of_holes() {
    let Some(holes) = Holes::make("commands on a compacted log") else { return };
    let prints_from = |from: i64, line: &str| {
        assert_same(&records(&holes.cluster.json(line)), holes.kept_from(from), line);
    };
    let member = format!("consume {TOPIC} --group readers --count");
    prints_from(0, &format!("{member} {}", holes.kept.len()));
    for from in [0, holes.lost_end, holes.in_run] {
        prints_from(from, &format!("consume {TOPIC} --from {from}"));
        let timestamp_ms = holes.written[from as usize].1.timestamp_ms;
        prints_from(from, &format!("consume {TOPIC} --from @{timestamp_ms}"));

        holes.cluster.ok(&format!("group reset readers --to {from}"));
        assert_lag_from(&holes, from);
        prints_from(from, &format!("{member} {}", holes.kept_from(from).len()));
        assert_eq!(holes.cluster.json("group lag readers")[0]["lag_records"], 0);
    }

    let folder = holes.folder.path().display();
    holes.cluster.ok(&format!("log verify {folder}"));
    prints_from(0, &format!("log dump --records {folder}"));
    let batches = holes.batches();
    let offset = |batch: &Value, name| batch[name].as_i64().unwrap();
    let covered = batches
        .iter()
        .flat_map(|batch| offset(batch, "base_offset")..=offset(batch, "last_offset"));
    assert!(covered.eq(0..holes.end()), "every offset lies in exactly one batch");
    assert_eq!(holes.cluster.ok(&format!("log dump {folder}")).lines().count(), 1 + batches.len());
}

#[test]
#[ignore = "needs scripts/dev/install-kafka; part of make soak"]
fn apache_kafka_dumps_a_log_full_of_holes() {
    let test = "DumpLogSegments on a compacted log";
    let Some(tools) = KafkaTools::find(test) else { return };
    let Some(holes) = Holes::make(test) else { return };
    let files = [".log", ".index", ".timeindex"].map(|suffix| holes.folder.files(suffix)).concat();
    let files: Vec<_> = files.iter().map(|file| file.to_string_lossy()).collect();
    let mut dump = tools.command("DumpLogSegments");
    dump.args(["--print-data-log", "--files", &files.join(",")]);

    let finished = finish(&mut dump, b"");

    // The tool lists the offsets that compaction removed, in Kafka's own logs too.
    let is_gap =
        |line: &&str| line.contains("Non-consecutive offsets") || line.contains("is followed by");
    assert_eq!(finished.stderr.lines().find(|line| !is_gap(line)), None, "{}", finished.stderr);
    let output = finished.expect_success();
    assert_eq!(output.matches("isvalid: true").count(), holes.batches().len());
    let dumped: Vec<_> = output.lines().filter(|line| line.starts_with('|')).collect();
    assert_eq!(dumped.len(), holes.kept.len());
    for (line, (offset, kept)) in dumped.iter().zip(&holes.kept) {
        let start = format!("| offset: {offset} CreateTime: {} ", kept.timestamp_ms);
        let end = kept.value.as_ref().or(kept.key.as_ref()).unwrap();
        assert!(line.starts_with(&start) && line.as_bytes().ends_with(end), "{line}");
    }
}

/// Lag counts offsets from the first record that is left, and its time is that record's age.
fn assert_lag_from(holes: &Holes, committed: i64) {
    let (first_offset, first) = &holes.kept_from(committed)[0];
    let age_ms = || Some(now_ms() - first.timestamp_ms);
    let before = age_ms();
    let lag = &holes.cluster.json("group lag readers")[0]["partitions"][0];
    assert_eq!(lag["lag_records"], holes.end() - first_offset);
    assert!((before..=age_ms()).contains(&lag["lag_ms"].as_i64()), "{lag}");
}

/// The records among the objects that a command printed.
fn records(objects: &[Value]) -> Log {
    let bytes = |value: &Value| value.as_str().map(Vec::from);
    let header =
        |header: &Value| Some((header["key"].as_str()?.to_owned(), bytes(&header["value"])));
    let record = |object: &Value| {
        let line = RecordLine {
            timestamp_ms: object["timestamp_ms"].as_i64()?,
            key: bytes(&object["key"]),
            value: bytes(&object["value"]),
            headers: object["headers"].as_array()?.iter().filter_map(header).collect(),
        };
        Some((object["offset"].as_i64()?, line))
    };
    objects.iter().filter_map(record).collect()
}
