//! Compares verdicts, stored forms and data with those of Java's Avro. `THALWEG_AVRO_PAIRS` sets the number of pairs.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use thalweg_schema::{Form, New, Strictness};

use super::generator::{Case, case};
use super::{faults, parse};

#[test]
fn generated_pairs_get_the_answers_of_java() {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let jars = package.join("../../../target/clients/avro");
    if !jars.join(".installed").exists() {
        let message = "Java's Avro is missing; install it with scripts/dev/install-test-clients";
        assert_ne!(std::env::var("CI").as_deref(), Ok("true"), "{message}");
        // The line of `testkit/src/skip.rs`. Depending on that crate would make these tests build all of gRPC.
        let line = format!("\nskipped: {}: {message}\n", std::thread::current().name().unwrap());
        std::io::stderr().write_all(line.as_bytes()).unwrap();
        return;
    }
    let mut java = Command::new("java")
        .args([
            "-XX:+UseSerialGC",
            "-XX:TieredStopAtLevel=1",
            "-Dslf4j.internal.verbosity=ERROR",
            "-cp",
        ])
        .args([jars.join("*"), package.join("tests/integration/avro/oracle/Oracle.java")])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let count = std::env::var("THALWEG_AVRO_PAIRS").map_or(2000, |it| it.parse().unwrap());
    let mut input = java.stdin.take().unwrap();
    let asker = std::thread::spawn(move || {
        let cases = (0..).filter_map(|seed| answer(&case(seed))).take(count);
        cases.inspect(|(question, _)| writeln!(input, "{question}").unwrap()).collect::<Vec<_>>()
    });
    let output = String::from_utf8(java.wait_with_output().unwrap().stdout).unwrap();
    let asked = asker.join().unwrap();
    assert_eq!(output.lines().count(), asked.len());

    let mut verdicts = BTreeMap::new();
    for ((question, [verdict, stored, value]), line) in asked.iter().zip(output.lines()) {
        let theirs: Vec<&str> = line.split('\t').collect();
        *verdicts.entry(theirs[0]).or_insert(0) += 1;
        *verdicts.entry("with data").or_insert(0) += usize::from(value != "-");
        match theirs[0] {
            // Java also throws about records that no data would bring together, so that is no verdict.
            "THROWS" => {}
            "RETRACTED" => assert_eq!(verdict, "INCOMPATIBLE", "{question}"),
            theirs => assert_eq!(verdict, theirs, "{question}"),
        }
        assert_eq!(stored, theirs[1]);
        let read = |text: &str| serde_json::from_str::<Value>(text).ok();
        assert_eq!(read(value), read(theirs[2]), "{question}");
    }
    println!("{verdicts:?}");
    assert!(verdicts["COMPATIBLE"].min(verdicts["INCOMPATIBLE"]) > count / 4, "{verdicts:?}");
}

/// The line for Java, and the parts of the line that it should answer. None if a schema has a name twice, or a default that holds itself.
fn answer(case: &Case) -> Option<(String, [String; 3])> {
    let [writer, reader] = [&case.writer, &case.reader].map(|text| {
        let parsed = parse(text, &[], Strictness::Strict);
        parsed
            .inspect_err(|it| {
                assert!(it.0.ends_with("twice") || it.0.ends_with("deep"), "{it}: {text}")
            })
            .ok()
    });
    let (writer, reader) = (writer?, reader?);
    let (mut data, mut value) = ("-".to_owned(), "-".to_owned());
    if let Some(json) = &case.value {
        let bytes = writer.encode(json, None).expect("the value is of the schema");
        value = writer.decode(&bytes).expect("the data is of the schema");
        let again = writer.encode(&value, None).and_then(|it| writer.decode(&it));
        let read = |text: &str| serde_json::from_str::<Value>(text).ok();
        assert_eq!(again.as_deref().map(read), Ok(read(&value)), "{}", case.writer);
        data = STANDARD.encode(bytes);
    }
    let is_compatible = faults(&reader, &writer, New::Reader).is_empty();
    let verdict = if is_compatible { "COMPATIBLE" } else { "INCOMPATIBLE" };
    let question = format!("{}\t{}\t{data}", case.writer, case.reader);
    Some((question, [verdict.to_owned(), reader.text(Form::Stored), value]))
}
