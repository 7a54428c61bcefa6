//! Committed offsets as a file: `thalweg group offsets` writes one, and `thalweg group reset --to-file` reads it.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;

use thalweg_doctor::View;
use thalweg_proto::consumer::v1::CommittedOffsetsRequest;
use thalweg_types::ErrorCode;
use thalweg_types::TopicName;
use tokio::time::{Instant, sleep};

use super::names;
use crate::client::{Failure, Server};
use crate::pipes::Stdout;

const FILE_BYTES_MAX: u64 = 16 << 20;
const UNSTABLE_WAIT_MAX: Duration = Duration::from_secs(10);
const UNSTABLE_PAUSE: Duration = Duration::from_millis(10);

/// By topic and partition.
pub(super) type Offsets = BTreeMap<(String, i32), i64>;

/// In the format of `kafka-consumer-groups --export`.
pub(super) async fn print(server: &Server, group: &str) -> Result<(), Failure> {
    let (offsets, view) = of_group(server, group).await?;
    server.tell_gap(view, &topics_of(group));
    let mut out = io::BufWriter::new(Stdout);
    for ((topic, partition), offset) in offsets {
        writeln!(out, "{topic},{partition},{offset}")?;
    }
    Ok(out.flush()?)
}

/// What a filtered list of a group's offsets lacks.
pub(super) fn topics_of(group: &str) -> String {
    format!("topics of group {}", names::shown(group))
}

/// Fails if there are none: an empty file or copy would look like a saved position.
pub(super) async fn of_group(server: &Server, group: &str) -> Result<(Offsets, View), Failure> {
    let group_id = group.to_owned();
    let request =
        CommittedOffsetsRequest { group_id, partitions: Vec::new(), require_stable: true };
    let mut client = server.consumer();
    let (mut offsets, group) = (Offsets::new(), names::shown(group));
    let until = Instant::now() + UNSTABLE_WAIT_MAX;
    // A group that works in transactions often has one open, though never for long in one partition.
    let view = loop {
        let committed = server.answer(client.committed_offsets(request.clone()).await)?;
        let mut failure = None;
        for one in committed.offsets {
            match (one.error, (one.topic, one.partition)) {
                (None, name) => offsets.extend(one.offset.map(|offset| (name, offset))),
                (Some(_), name) if offsets.contains_key(&name) => {}
                (Some(error), _) => {
                    failure = Some(Failure::refused(format!("group {group}"), error))
                }
            }
        }
        match failure {
            None => break View::of(committed.filtered),
            Some(it) if it.is(ErrorCode::UnstableOffsetCommit) && Instant::now() < until => {
                sleep(UNSTABLE_PAUSE).await
            }
            Some(failure) => return Err(failure),
        }
    };
    if offsets.is_empty() {
        let seen = if view.gap("topics").is_some() { " that you may see" } else { "" };
        Err(Failure::Incomplete(format!("group {group} has no committed offsets{seen}")))
    } else {
        Ok((offsets, view))
    }
}

pub(super) fn of_file(path: &Path) -> Result<Offsets, Failure> {
    let text = thalweg_text::read(path, FILE_BYTES_MAX).map_err(|error| error.to_string());
    let offsets = text.and_then(|text| parse(&text));
    offsets.map_err(|reason| Failure::Usage(format!("{}: {reason}", path.display())))
}

/// Commas are Kafka's separator, and spaces rpk's. A spreadsheet may save semicolons, tabs, quotes and a heading.
fn parse(text: &str) -> Result<Offsets, String> {
    let mut offsets = Offsets::new();
    for (number, line) in (1..).zip(text.lines()) {
        let fields = line.split(|c: char| c.is_whitespace() || matches!(c, ',' | ';' | '"'));
        let fields: Vec<_> = fields.filter(|field| !field.is_empty()).collect();
        if fields.is_empty() || fields.join(",").eq_ignore_ascii_case("topic,partition,offset") {
            continue;
        }
        let (name, offset) = position(&fields)
            .ok_or_else(|| format!("line {number}: expected TOPIC,PARTITION,OFFSET"))?;
        if offsets.insert(name, offset).is_some_and(|earlier| earlier != offset) {
            return Err(format!("line {number}: this partition has another offset further up"));
        }
    }
    if offsets.is_empty() { Err("it has no offsets".to_owned()) } else { Ok(offsets) }
}

fn position(fields: &[&str]) -> Option<((String, i32), i64)> {
    let [topic, partition, offset] = fields else { return None };
    let (partition, offset) = (partition.parse().ok()?, offset.parse().ok()?);
    let name = (TopicName::new(topic).ok()?.to_string(), partition);
    (partition >= 0 && offset >= 0).then_some((name, offset))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_other_tools_give_the_same_offsets_and_mistakes_name_their_line() {
        let clean = parse("a,0,5\nb.c,1,7\n").unwrap();
        for saved in
            ["a 0 5\r\n\r\nb.c\t1\t7", "Topic;Partition;Offset\n\"a\";0;5\n b.c ; 1 ; 7 \n;;\n"]
        {
            assert_eq!(parse(saved).unwrap(), clean, "{saved:?}");
        }
        for wrong in ["a,0", "a,0,5,6", "a,0,-1", "a,0,1.2E+12", "a/b,0,1", "a,0,6"] {
            assert!(
                parse(&format!("a,0,5\n{wrong}")).unwrap_err().starts_with("line 2"),
                "{wrong}"
            );
        }
        assert!(parse("\n").is_err());
    }
}
