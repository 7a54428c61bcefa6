//! Prints what `thalweg mirror plan` has found.

use std::io::Write as _;

use serde_json::json;
use thalweg_mirror::Plan;
use thalweg_notation::hidden;

use crate::arguments::OutputFormat;
use crate::client::Failure;
use crate::output;
use crate::pipes::Stdout;

pub(super) fn show(found: &Plan, format: OutputFormat) -> Result<(), Failure> {
    let rows = found.topics.iter();
    if format == OutputFormat::Json {
        let facts = rows.map(|(topic, action, size)| {
            json!({ "topic": topic.name.as_str(), "partitions": topic.partition_counts().0, "bytes": size, "action": action })
        });
        let topics: Vec<_> = facts.collect();
        output::write_json(
            &json!({ "topics": topics, "problems": found.problems, "notes": found.notes }),
        )?;
    } else {
        let rows = rows.map(|(topic, action, size)| {
            let size = output::known(size.map(output::bytes));
            vec![
                topic.name.to_string(),
                topic.partition_counts().0.to_string(),
                size,
                (*action).to_owned(),
            ]
        });
        writeln!(
            Stdout,
            "{}",
            output::table(&["TOPIC", "PARTITIONS", "SIZE", "ACTION"], rows.collect())
        )?;
        for (kind, texts) in [("note", &found.notes), ("problem", &found.problems)] {
            texts
                .iter()
                .try_for_each(|text| writeln!(Stdout, "{kind}: {}", hidden::escaped(text, &[])))?;
        }
    }
    match found.problems.len() {
        0 => Ok(()),
        count => {
            Err(Failure::Found(format!("the mirror has {}", output::counted(count, "problem"))))
        }
    }
}
