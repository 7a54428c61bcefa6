//! New topics, each with a first record and a schema, and the deletion of older ones.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use thalweg_proto::producer::v1::Record;

use super::Workload;
use crate::checker::{Kind, Verdict};
use crate::history::Place;
use crate::power_loop::caller::{Caller, answer};

const TOPICS_KEPT: usize = 5;

/// It forgets a topic whose creation or deletion was not answered, because either outcome is right.
#[derive(Default)]
pub(crate) struct Catalogue {
    number: u64,
    /// By name, the offset of the topic's record if that was acknowledged.
    topics: BTreeMap<String, Option<i64>>,
    deleted: Vec<String>,
    /// Subjects and their ids.
    schemas: Vec<(String, i64)>,
}

impl Workload for Catalogue {
    fn name(&self) -> String {
        "a new topic with its schema".to_owned()
    }

    fn pause(&self) -> Duration {
        Duration::from_millis(100)
    }

    fn write(&mut self, caller: &Caller) -> Option<()> {
        self.number += 1;
        let name = format!("new{:06}", self.number);
        caller.attempt(&format!("topic create {name} -p 1"), "")?;
        let record = Record { value: Some(name.clone().into()), ..Default::default() };
        let offset = caller.produce(&Place { topic: name.clone(), partition: 0 }, record, None);
        self.topics.insert(name.clone(), offset);

        let schema = json!({ "type": "enum", "name": name, "symbols": ["ON", "OFF"] });
        let line = format!("schema add {name} - --type avro --output json");
        let added = caller.attempt(&line, &schema.to_string())?;
        let added: Value = serde_json::from_slice(&added).expect("the output is JSON");
        self.schemas.push((name, added["id"].as_i64().expect("a schema has an id")));

        if self.topics.len() > TOPICS_KEPT {
            let (oldest, _) = self.topics.pop_first()?;
            caller.attempt(&format!("topic delete {oldest}"), "")?;
            self.deleted.push(oldest);
        }
        offset.map(drop)
    }

    fn check(&mut self, caller: &Caller, verdict: &mut Verdict) {
        let topics = list(caller, "topic");
        let exists = |name: &str| topics.iter().any(|topic| topic["name"] == name);
        for name in self.deleted.iter().filter(|name| exists(name)) {
            verdict.add(Kind::Lost, format!("the deletion of the topic {name}"));
        }
        for (name, offset) in &self.topics {
            if !exists(name) {
                verdict.add(Kind::Lost, format!("the topic {name}"));
                continue;
            }
            let records = caller.read(&Place { topic: name.clone(), partition: 0 });
            let found = records.iter().find(|it| it.value.as_deref() == Some(name.as_bytes()));
            if offset.is_some() && found.map(|it| it.offset) != *offset {
                verdict.add(Kind::Lost, format!("the record of the topic {name}"));
            }
        }
        let subjects = list(caller, "schema");
        for (name, id) in &self.schemas {
            if !subjects.iter().any(|it| it["subject"] == *name && it["latest_id"] == *id) {
                verdict.add(Kind::Lost, format!("the schema {name} with id {id}"));
            }
        }
    }
}

fn list(caller: &Caller, noun: &str) -> Vec<Value> {
    let line = format!("{noun} list --output json");
    let output = answer(&format!("`{line}` succeeds"), || caller.attempt(&line, ""));
    serde_json::from_slice(&output).expect("the output is an array")
}
