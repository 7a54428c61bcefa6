//! A talk with a broker, written down so that it reads the same whoever answered: what a broker makes up (ids, addresses) has a name.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use thalweg_kafka::Message;
use thalweg_testkit::wire::Connection;
use thalweg_types::ErrorCode;
use tokio::time::timeout;

/// Longest wait for an answer on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// What is shorter is an id that the talk itself brought.
const MADE_UP_BYTES_MIN: usize = 20;

pub(crate) struct Talk {
    address: String,
    /// Who talks: calls that wait for others need connections of their own.
    callers: BTreeMap<&'static str, Connection>,
    /// What was made up, the name it has here, and in which scene it came up.
    names: Vec<(String, String, &'static str)>,
    scene: &'static str,
    lines: Vec<String>,
    /// Of a new group: 2 in Apache Kafka, 1 here. Clients only compare epochs, so they are written as if counted from 1.
    pub(crate) first_epoch: i32,
}

impl Talk {
    pub(crate) fn new(address: String) -> Self {
        let (callers, names, lines) = (BTreeMap::new(), Vec::new(), Vec::new());
        Self { address, callers, names, scene: "", lines, first_epoch: 1 }
    }

    /// What follows belongs together.
    pub(crate) fn scene(&mut self, scene: &'static str) {
        self.scene = scene;
        self.lines.push(format!("\n# {scene}"));
    }

    /// Something that a broker may have made up, if it is not known yet.
    pub(crate) fn name(&mut self, made_up: &str, kind: &str) {
        if made_up.len() >= MADE_UP_BYTES_MIN
            && self.names.iter().all(|(known, ..)| known != made_up)
        {
            let here = |(_, name, scene): &&(String, String, &str)| {
                name.contains(kind) && *scene == self.scene
            };
            let number = 1 + self.names.iter().filter(here).count();
            self.names.push((made_up.to_owned(), format!("<{kind} {number}>"), self.scene));
        }
    }

    /// What is written in the place of an id.
    pub(crate) fn named(&self, id: &str) -> String {
        let known = self.names.iter().find(|(made_up, ..)| made_up == id);
        known.map_or(id, |(_, name, _)| name).to_owned()
    }

    pub(crate) async fn call<Q: Message, A: Message + Debug>(
        &mut self,
        what: &str,
        version: i16,
        request: Q,
    ) -> A {
        self.begin("main", version, request).await;
        self.end("main", what, version).await
    }

    /// A call whose answer is not written down.
    pub(crate) async fn ask<Q: Message, A: Message>(&mut self, version: i16, request: Q) -> A {
        self.begin("main", version, request).await;
        self.answer("main", version).await
    }

    pub(crate) async fn begin<Q: Message>(
        &mut self,
        caller: &'static str,
        version: i16,
        request: Q,
    ) {
        if !self.callers.contains_key(caller) {
            let connection = Connection::open(&self.address, "likeness").await;
            self.callers.insert(caller, connection.expect("somebody listens"));
        }
        let connection = self.callers.get_mut(caller).expect("it was opened");
        let sent = connection.send(version, request).await;
        sent.unwrap_or_else(|error| panic!("{}: {} v{version}: {error}", self.scene, Q::NAME));
    }

    pub(crate) async fn end<A: Message + Debug>(
        &mut self,
        caller: &'static str,
        what: &str,
        version: i16,
    ) -> A {
        let answer = self.answer(caller, version).await;
        self.note(what, version, &answer);
        answer
    }

    /// An answer that is changed before it is written down.
    pub(crate) async fn answer<A: Message>(&mut self, caller: &'static str, version: i16) -> A {
        let connection = self.callers.get_mut(caller).expect("it has asked");
        let answer = timeout(PATIENCE, connection.receive(version)).await;
        let (name, scene) = (A::NAME, self.scene);
        let answer = answer.unwrap_or_else(|_| panic!("{scene}: no {name} v{version}"));
        answer.unwrap_or_else(|error| panic!("{scene}: {name} v{version}: {error}"))
    }

    pub(crate) fn note<A: Message + Debug>(&mut self, what: &str, version: i16, answer: &A) {
        let name = A::NAME.trim_end_matches("Response");
        let answer = self.in_names(format!("{answer:?}"));
        let answer = answer.split_once(' ').map_or("", |(_, fields)| fields);
        self.lines.push(format!("{name} v{version}, {what}: {answer}"));
    }

    /// A line of the caller's own, for a part of a large answer.
    pub(crate) fn write(&mut self, line: String) {
        self.lines.push(self.in_names(line));
    }

    pub(crate) fn into_text(self) -> String {
        self.lines.join("\n").trim_start().to_owned() + "\n"
    }

    fn in_names(&self, mut text: String) -> String {
        for (made_up, name, _) in &self.names {
            text = text.replace(made_up, name);
        }
        for nothing in ["throttle_time_ms: 0, ", ", throttle_time_ms: 0", "throttle_time_ms: 0 "] {
            text = text.replace(nothing, "");
        }
        text = text.replace("\\\"", "'");
        for field in ["member_epoch: ", "group_epoch: ", "assignment_epoch: "] {
            text = replaced(&text, field, ", ", |epoch| match epoch.parse::<i32>() {
                Ok(epoch @ 1..) => format!("{field}{}", (epoch - self.first_epoch).max(0) + 1),
                _ => format!("{field}{epoch}"),
            });
        }
        // The words of messages are everybody's own.
        text =
            replaced(&text, "error_message: Some(\"", "\"", |_| "error_message: Some(\"...".into());
        replaced(&text, "error_code: ", ", }", |code| {
            let known = code.parse().ok().and_then(ErrorCode::from_code);
            format!("error: {}", known.map_or("?", ErrorCode::name))
        })
    }
}

/// With something else for `begin` and what follows it up to one of the characters of `ends`, wherever that is.
fn replaced(text: &str, begin: &str, ends: &str, other: impl Fn(&str) -> String) -> String {
    let mut parts = text.split(begin);
    let mut changed = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.find(|character| ends.contains(character)).unwrap_or(part.len());
        changed.push_str(&other(&part[..end]));
        changed.push_str(&part[end..]);
    }
    changed
}
