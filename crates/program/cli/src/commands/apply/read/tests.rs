//! Files as `export` writes them, as people write them, and as they mistype them.

use super::super::write;
use super::*;

const CLEAN: &str = r#"[configs]
"log.retention.ms" = "86400000"

[[topics]]
name = "a.b"
partitions = 3
configs."cleanup.policy" = "compact,delete"
configs."retention.ms" = "3600000"

[[roles]]
name = "billing"
members = ["Group:staff", "User:alice"]

[[rules]]
principal = "Role:billing"
allow = ["Read"]
topic = "a"
prefix = true

[[rules]]
principal = "Role:billing"
allow = ["Read"]
group = "a"
prefix = true

[[rules]]
principal = 'User:CN=a "b"\c'
deny = ["Alter", "DescribeConfigs"]
cluster = true
host = "10.0.0.0/8"

[[quotas]]
user = "alice"
client_id = "*"
producer_byte_rate = 10000000
consumer_byte_rate = 1e19
request_percentage = 0.5
"#;

fn manifest(text: &str) -> Result<Manifest, String> {
    file(text).map(|file| file.manifest)
}

#[test]
fn what_has_no_effect_is_told_with_its_line() {
    let text = "[configs]\nlog.preallocate = true\n[[rules]]\nprincipal = 'a'\nallow = 'produce'\ntopic = 't'\ngroup = 'g'";
    assert_eq!(
        file(text).unwrap().warnings,
        [
            "line 2: log.preallocate: it has no effect: segment files grow as they are written",
            "line 7: group: it has no effect: no operation of this rule applies to it",
        ]
    );
}

#[test]
fn what_is_read_is_written_again_unchanged() {
    let File { manifest: read, lines, warnings } = file(CLEAN).unwrap();
    assert!(warnings.is_empty(), "{warnings:?}");
    assert_eq!(write::text(&read), CLEAN);
    assert_eq!(lines.into_values().collect::<Vec<_>>(), [4]);
}

#[test]
fn a_name_that_would_reorder_its_line_is_written_with_escapes() {
    let text = "[[roles]]\nname = \"staff\"\nmembers = [\"User:a\\u202E\\u0022b\"]\n";
    assert_eq!(write::text(&manifest(text).unwrap()), text);
}

#[test]
fn a_file_written_by_hand_means_the_same() {
    let by_hand = r#"
        configs = { log.retention.ms = "1d" }
        [[Topics]]
        Name = " a.b "
        partitions = "3"
        [Topics.configs]
        Retention.MS = 3_600_000
        cleanup.policy = ["compact", "delete"]
        [[quotas]]
        user = "User:alice"
        client-id = "*"
        producer_byte_rate = "10MB"
        consumer_byte_rate = 1e19
        request_percentage = "0.5"
        [[rules]]
        principal = 'CN=a "b"\c'
        deny = ["describe-configs", "ALTER", "alter"]
        cluster = "TRUE"
        host = "10.0.0.0/8"
        [[rules]]
        principal = "role:billing"
        allow = "consume"
        topic = "a"
        group = ["a"]
        prefix = true
        [roles]
        name = "Role:billing"
        members = ["alice", "group:staff"]
    "#;
    assert_eq!(manifest(&by_hand.replace('\n', "\r\n")).unwrap(), manifest(CLEAN).unwrap());
}

#[test]
fn a_mistake_is_told_with_its_line_and_cause() {
    for (right, wrong, told) in [
        ("[configs]", "[config]", "line 1: config: expected one of: configs, topics"),
        ("log.retention.ms", "log.dirs", "line 2: log.dirs: config log.dirs cannot be changed"),
        ("\"a.b\"", "“a.b”", "line 5: this is not TOML"),
        ("\"a.b\"", "\"a b\"", "line 5: name: "),
        ("name = \"a.b\"", "", "line 4: name is missing"),
        ("partitions = 3", "partitons = 3", "line 6: partitons: expected one of: name, partitions"),
        ("partitions = 3", "partitions = 0", "line 6: partitions: expected a whole number above 0"),
        (
            "partitions = 3",
            "partitions = 3\nPartitions = 4",
            "line 7: partitions: it is given twice",
        ),
        ("\"retention.ms", "\"retension.ms", "line 8: retension.ms: Unknown topic config name"),
        ("\"3600000\"", "\"7 days\"", "line 8: retention.ms: invalid value \"7 days\""),
        (
            "\"3600000\"",
            "\"6M\"",
            "line 8: retention.ms: invalid value \"6M\" for config retention.ms; M is not a unit",
        ),
        ("\"3600000\"", "{}", "line 8: retention.ms: expected one text or number"),
        ("[[roles]]", "[[topics]]\nname = \"a.b\"\n[[roles]]", "line 10: topic a.b is also listed"),
        ("\"User:alice\"]", "\n\"Role:x\"]", "line 13: members: "),
        ("[\"Read\"]", "[\"Reed\"]", "line 16: allow: expected produce, consume"),
        ("[\"Read\"]", "[]", "line 14: the rule has no operation"),
        ("topic = \"a\"", "topic = \"a*\"", "line 17: topic: "),
        ("topic = \"a\"", "", "line 16: allow: it applies to no topic"),
        ("topic = \"a\"", "topic = \"a\"\ndeny = \"all\"", "line 14: a rule needs either"),
        ("10.0.0.0/8", "example.org", "line 30: host: "),
        ("client_id = \"*\"", "ip = \"*\"", "line 32: "),
        ("= 0.5", "= -1", "line 37: request_percentage: "),
    ] {
        let error = manifest(&CLEAN.replacen(right, wrong, 1)).unwrap_err();
        assert!(error.starts_with(told), "{wrong}: {error}");
    }
}
