//! `consume --newest-first`.

use thalweg_testkit::finish;

use crate::shell::{Shell, assert_says};

/// The record with the value N is N seconds younger than the first. Partition 0 has the even ones, and partition 3 has none.
fn fill(shell: &Shell, first_ms: i64, count: i64) {
    shell.ok("topic create orders -p 4 -c retention.ms=-1");
    for (partition, remainders) in [&[0, 2][..], &[1], &[3]].into_iter().enumerate() {
        let line = |n| {
            let (key, time) = (n % 7, first_ms + 1000 * n);
            format!("{{\"key\":\"k{key}\",\"value\":\"{n:0200}\",\"timestamp_ms\":{time}}}\n")
        };
        let lines: String =
            (0..count).filter(|n| remainders.contains(&(n % 4))).map(line).collect();
        let produce = format!("produce orders -p {partition} --input json --batch-bytes 2000");
        finish(&mut shell.command(&produce), lines.as_bytes()).expect_success();
    }
}

#[test]
fn partitions_are_merged_by_time_within_the_bounds_and_filters() {
    let Some((_server, shell)) = Shell::standalone(&[]) else { return };
    let first_ms = 1_700_000_000_000;
    fill(&shell, first_ms, 200);
    let newest = |flags: &str| shell.values(&format!("orders --newest-first {flags}"));
    let all: Vec<_> = (0..200).rev().collect();
    assert_eq!(newest(""), all);
    let window = format!("--from @{} --until @{}", first_ms + 10_000, first_ms + 14_000);
    for (flags, expected) in [
        ("--count 3", &[199, 198, 197][..]),
        ("--count 0", &[]),
        ("--partition 1 --partition 2 --count 3", &[199, 197, 195]),
        ("--partition 3", &[]),
        ("--from -1", &[199, 198, 197]),
        ("--until 1", &[3, 1, 0]),
        (&window, &[13, 12, 11, 10]),
        ("--with-key k0 --count 3", &[196, 189, 182]),
        ("--where int(value)<3 --decode", &[2, 1, 0]),
    ] {
        assert_eq!(newest(flags), expected, "{flags}");
    }
    let last = "consume orders --newest-first --count 1";
    assert_eq!(shell.json(last)["timestamp_ms"], first_ms + 199_000);
    assert_eq!(shell.ok(&format!("{last} --format %p:%o")), "2:49");
    assert_eq!(shell.ok(&format!("{last} --output table")).lines().count(), 2);
    for other in ["--follow", "--group g", "--queue q", "--kafka 127.0.0.1:1"] {
        let told = shell.fails(&format!("{last} {other}"), 2);
        assert_says(&told, "'--newest-first' cannot be used with");
    }

    // The quota ends each page before the gateway has read from all partitions.
    shell.ok("quota set --for-client-id thalweg-consume consumer_byte_rate=15kB");
    assert_eq!(newest("--count 60"), all[..60]);
}
