//! `thalweg erase`.
//!
//! ```text
//!  check the permissions ─► read the topics ─► list what it costs ─► tombstones ─► erase the deleted topics
//!     ─► compact ─► EraseDeleted, until nothing is pending ─► read the topics again ─► read the dead letters
//! ```

pub(crate) mod arguments;
mod deletions;
mod keys;
mod letters;
mod matching;
mod reading;
mod scope;
pub(super) mod tombstones;

use std::time::Duration;

use serde_json::json;
use thalweg_proto::admin::v1::{self as proto, Remainder};
use thalweg_types::{ErrorCode, Timestamp, TopicName};
use tokio::time::{Instant, sleep, timeout_at};

use crate::arguments::OutputFormat;
use crate::arguments::values::{Bootstrap, Span};
use crate::client::{Failure, Server};
use crate::commands::backup;
use crate::commands::consume::render::time;
use crate::commands::topic::arguments::Selection;
use crate::commands::topic::compact;
use crate::output;
use arguments::Erase;
use deletions::has_deleted_range;
use keys::Wanted;
use scope::Scope;
use tombstones::Tombstones;

/// Each round takes a backup, so the pause doubles.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// A wait ends at `--timeout`. A call may take this much longer, so that its answer can still say where values remain.
const GRACE: Duration = Duration::from_secs(5);

const TOPICS_PER_CALL: usize = 100;

const ERASED: &str = "Erased. No file of a broker and no object in the bucket has";
const KEPT: &str = "Records that you have not deleted are still there.";
const NOT_FOUND: &str = "nothing was erased: no record has such a key. If its records were deleted \
                         earlier, `thalweg erase` without keys removes them from the files and the bucket";

const NO_DELETION: &str = "Found no tombstone, deleted range or deleted topic. If values were deleted \
                           earlier, no file of a broker and no object in the bucket has them.";

/// One run, and what it gives up whatever its keys are.
struct Erasure {
    server: Server,
    arguments: Erase,
    end: Instant,
    backups: proto::EraseDeletedResponse,
    scope: Scope,
}

pub(crate) async fn run(bootstrap: &Bootstrap, arguments: Erase) -> Result<(), Failure> {
    let (wanted, server) = (Wanted::of(&arguments)?, Server::at(bootstrap)?);
    let (end, format) = (Instant::now() + arguments.timeout.0, arguments.output.format);
    let checks = async {
        for topic in &arguments.topics {
            server.describe_topic(topic.as_str()).await?;
        }
        let backups = erase_deleted(&server, &arguments.topics, false).await?;
        Ok((backups, Scope::of(&server, &arguments.topics, wanted.is_some()).await?))
    };
    let (backups, scope) = before(end + GRACE, "before anything was erased", checks).await?;
    let named = Vec::from_iter(arguments.topics.iter().map(TopicName::as_str)).join(", ");
    let erasure = Erasure { server, arguments, end, backups, scope };
    let mut not_found = Vec::new();
    let (remainders, claim) = match wanted {
        Some(mut wanted) => {
            let remainders = erasure.erase_keys(&mut wanted).await?;
            not_found = wanted.unseen_numbers();
            let which =
                if not_found.is_empty() { "these keys" } else { "the keys that were found" };
            (
                remainders,
                format!(
                    "{ERASED} values of {which} in {named}. Their tombstones still hold the keys."
                ),
            )
        }
        None => {
            let (remainders, has_deletions) = erasure.erase_all(&named).await?;
            let claim = match named.as_str() {
                _ if !has_deletions => format!("{NO_DELETION} {KEPT}"),
                "" => format!("{ERASED} the deleted values. {KEPT}"),
                _ => format!("{ERASED} the deleted values of {named}. {KEPT}"),
            };
            (remainders, claim)
        }
    };
    report(&remainders, &not_found, &claim, format)
}

impl Erasure {
    async fn erase_keys(&self, wanted: &mut Wanted) -> Result<Vec<Remainder>, Failure> {
        let (server, topics) = (&self.server, &self.arguments.topics);
        let (mut all, mut records) = (Vec::new(), Vec::new());
        for topic in topics {
            let found = self.in_time(wanted.find(server, topic)).await?;
            self.in_time(found.check_policy(server, topic)).await?;
            records.extend(found.values.in_words().map(|it| format!("in {topic}, {it}")));
            all.push((topic, found));
        }
        if !self.arguments.accept_data_loss || !wanted.is_any_seen() {
            for (topic, found) in &all {
                found.doubts().for_each(|doubt| eprintln!("thalweg: in {topic}, {doubt}"));
            }
            for Remainder { place, reason, .. } in self.copies(Some(wanted)).await {
                eprintln!("thalweg: {place}: {reason}");
            }
        }
        // A mistyped key must neither cost the backups nor count as erased.
        if !wanted.is_any_seen() {
            return Err(Failure::Found(NOT_FOUND.to_owned()));
        }
        wanted.unseen().iter().for_each(|it| eprintln!("thalweg: {it}"));
        for (topic, _) in all.iter().filter(|(_, found)| found.values.in_words().is_none()) {
            eprintln!("thalweg: in {topic}, no value has one of these keys");
        }
        if !self.arguments.accept_data_loss {
            return self.refuse(&records);
        }
        records.iter().for_each(|it| eprintln!("thalweg: deleting, {it}"));
        for (topic, found) in all {
            let when = "while writing tombstones; run the command again";
            before(self.end + GRACE, when, found.delete(server, topic)).await?;
        }
        let mut remainders = self.purge().await?;
        for topic in topics {
            match self.in_time(wanted.find(server, topic)).await {
                Ok(found) => {
                    let left =
                        found.values.in_words().map(|it| format!("the keys still have {it}"));
                    remainders.extend(
                        left.into_iter().chain(found.doubts()).map(|it| in_topic(topic, it)),
                    );
                }
                Err(failure) => remainders.push(unread(topic, &failure)),
            }
        }
        remainders.extend(self.copies(Some(wanted)).await);
        Ok(remainders)
    }

    /// Also returns whether anything was found that had been deleted.
    async fn erase_all(&self, named: &str) -> Result<(Vec<Remainder>, bool), Failure> {
        let Self {
            server, arguments, backups, scope: Scope { claimed: topics, deleted, .. }, ..
        } = self;
        if !arguments.accept_data_loss && (backups.backup_count > 0 || !deleted.is_empty()) {
            return self.refuse(&[]);
        }
        // The tombstones are read first, because compaction may remove them.
        let (mut all, mut has_deletions) = (Vec::new(), !deleted.is_empty());
        for topic in topics {
            let tombstones = self.in_time(Tombstones::read(server, topic, Vec::new())).await;
            if !has_deletions || !named.is_empty() {
                let is_untouched = tombstones.as_ref().is_ok_and(Tombstones::is_empty)
                    && matches!(self.in_time(has_deleted_range(server, topic)).await, Ok(false));
                if is_untouched && !named.is_empty() {
                    eprintln!("thalweg: in {topic}, no record was deleted");
                }
                has_deletions |= !is_untouched;
            }
            all.push(tombstones);
        }
        // A forgotten key must neither cost the backups nor count as erased. Without `--topic` the run goes on, because a topic that
        // was erased with `--now`, or by an earlier run, has left no trace but its values.
        if !has_deletions && !named.is_empty() {
            return Err(Failure::Found(format!(
                "nothing was erased: there is no tombstone and no deleted range in {named}. Name \
                 keys with --record-key, or delete records first. For tombstones that have \
                 expired, leave out --topic"
            )));
        }
        let mut remainders = self.purge().await?;
        for (topic, tombstones) in topics.iter().zip(all) {
            match self.in_time(async { tombstones?.missed(server, true).await }).await {
                Ok(missed) => remainders.extend(missed.map(|it| in_topic(topic, it))),
                Err(failure) => remainders.push(unread(topic, &failure)),
            }
        }
        remainders.extend(self.copies(None).await);
        Ok((remainders, has_deletions))
    }

    /// The dead letters that have copies of the `wanted` keys' records, or without keys, of any deleted ones.
    async fn copies(&self, wanted: Option<&Wanted>) -> Vec<Remainder> {
        let (server, named) = (&self.server, &self.arguments.topics);
        // A queue that works on dead letters makes copies of copies.
        let counts = |origin: &str| {
            named.is_empty()
                || named.iter().any(|it| it.as_str() == origin)
                || letters::is_for_letters(origin)
        };
        let mut remainders = Vec::new();
        for topic in &self.scope.letters {
            let found = match wanted {
                Some(wanted) => self.in_time(letters::of_keys(server, topic, counts, wanted)).await,
                None => self.in_time(letters::of_deleted(server, topic, counts)).await,
            };
            match found {
                Ok(copies) => remainders.extend(copies.map(|it| in_topic(topic, it))),
                // The brokers still had a replica of a deleted topic.
                Err(failure) if failure.is(ErrorCode::UnknownTopicOrPartition) => {}
                Err(failure) => remainders.push(unread(topic, &failure)),
            }
        }
        remainders
    }

    /// Removes all that is deleted from the disks and the bucket.
    async fn purge(&self) -> Result<Vec<Remainder>, Failure> {
        let mut left = Vec::new();
        match timeout_at(self.end + GRACE, self.purge_noting(&mut left)).await {
            Ok(outcome) => outcome?,
            Err(_) => left.push(Remainder {
                place: "the brokers' files and the bucket".to_owned(),
                reason: "--timeout has passed before they were checked; run the command again"
                    .to_owned(),
                pending: false,
            }),
        }
        Ok(left)
    }

    /// At any time, `left` has the remainders that are known so far.
    async fn purge_noting(&self, left: &mut Vec<Remainder>) -> Result<(), Failure> {
        let server = &self.server;
        for topics in self.scope.deleted.chunks(TOPICS_PER_CALL) {
            let topic_ids = topics.iter().map(|topic| topic.topic_id.clone()).collect();
            // A topic that is refused stays in the trash, and is named as a remainder.
            let request = proto::DeleteTopicsRequest { names: Vec::new(), topic_ids, now: true };
            server.answer(server.admin().delete_topics(request).await)?;
        }
        let uncompacted = compact_all(server, self.scope.claimed.clone(), self.end).await;
        left.clone_from(&uncompacted);
        for name in &self.scope.others {
            if let Err(failure) =
                compact::if_compacted(server, &until(name.clone(), self.end)).await
            {
                eprintln!(
                    "thalweg: topic {name} is not named, and may keep its deleted values: {failure}"
                );
            }
        }
        // A deleted letter cannot be read any more, so it may have come from any topic.
        let mut checked = self.arguments.topics.clone();
        if !checked.is_empty() {
            checked.extend(self.scope.letters.iter().cloned());
        }
        let mut pause = PAUSE_MIN;
        loop {
            let erased = erase_deleted(server, &checked, true).await?;
            *left = [uncompacted.clone(), erased.remainders].concat();
            let Some(pending) =
                left.iter().find(|it| it.pending && Instant::now() + pause < self.end)
            else {
                return Ok(());
            };
            eprintln!("thalweg: waiting for {}: {}", pending.place, pending.reason);
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    fn refuse<T>(&self, records: &[String]) -> Result<T, Failure> {
        let proto::EraseDeletedResponse { backup_count, oldest_began_ms, .. } = self.backups;
        let names: Vec<_> = self.scope.deleted.iter().map(|topic| topic.name.as_str()).collect();
        let mut lines = records.to_vec();
        lines.extend(names.iter().map(|name| format!("the deleted topic {name}")));
        if backup_count > 0 {
            let (all, oldest) =
                (output::counted(backup_count, "backup"), time(Timestamp(oldest_began_ms)));
            lines.push(format!("{all}, back to {oldest}; a new one is taken first"));
        }
        let listed = if lines.is_empty() {
            "nothing that can be read".to_owned()
        } else {
            lines.join("\n  ")
        };
        let facts =
            json!({ "records": records, "deleted_topics": names, "backup_count": backup_count });
        backup::write(
            self.arguments.output.format,
            &facts,
            &format!("This would give up:\n  {listed}"),
        )?;
        Err(Failure::Usage(
            "nothing was erased: add --accept-data-loss to lose that permanently".to_owned(),
        ))
    }

    async fn in_time<T>(
        &self,
        reading: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        before(self.end, "while reading the topic", reading).await
    }
}

async fn before<T>(
    end: Instant,
    when: &str,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let late = |_| Failure::TimedOut(format!("--timeout has passed {when}"));
    timeout_at(end, work).await.map_err(late)?
}

async fn erase_deleted(
    server: &Server,
    topics: &[TopicName],
    accept_data_loss: bool,
) -> Result<proto::EraseDeletedResponse, Failure> {
    let topics = topics.iter().map(TopicName::to_string).collect();
    let request = proto::EraseDeletedRequest { accept_data_loss, topics };
    server.answer(server.admin().erase_deleted(request).await)
}

fn until(name: TopicName, end: Instant) -> Selection {
    Selection {
        name,
        partition: None,
        timeout: Span(end.saturating_duration_since(Instant::now())),
    }
}

fn in_topic(topic: &TopicName, reason: String) -> Remainder {
    Remainder { place: format!("the topic {topic}"), reason, pending: false }
}

fn unread(topic: &TopicName, failure: &Failure) -> Remainder {
    in_topic(topic, format!("it could not be checked: {failure}"))
}

/// Returns the topics whose old values may be left.
///
/// If a move has copied only a part of a topic, this comes back to it until the copy is whole.
async fn compact_all(server: &Server, mut names: Vec<TopicName>, end: Instant) -> Vec<Remainder> {
    let (mut left, mut pause) = (Vec::new(), PAUSE_MIN);
    loop {
        let mut copied = Vec::new();
        for name in std::mem::take(&mut names) {
            let selection = until(name, end);
            match compact::if_compacted(server, &selection).await {
                Ok(Some(copy)) => {
                    copied.push(in_topic(&selection.name, partly_copied(&copy)));
                    names.push(selection.name);
                }
                Ok(None) => {}
                Err(failure) => left.push(in_topic(&selection.name, failure.to_string())),
            }
        }
        let Some(first) = copied.first().filter(|_| Instant::now() + pause < end) else {
            return [left, copied].concat();
        };
        eprintln!("thalweg: waiting for {}: {}", first.place, first.reason);
        sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

fn partly_copied(proto::ReplicaStatus { partition, node_id, .. }: &proto::ReplicaStatus) -> String {
    format!(
        "a move is copying partition {partition} to broker {node_id}, which may not have learnt of \
         all deletions; see `thalweg cluster reassignments`"
    )
}

fn report(
    remainders: &[Remainder],
    not_found: &[usize],
    claim: &str,
    format: OutputFormat,
) -> Result<(), Failure> {
    let fact = |it: &Remainder| json!({ "place": it.place, "reason": it.reason });
    let facts = json!({
        "remainders": Vec::from_iter(remainders.iter().map(fact)),
        "keys_not_found": not_found,
    });
    if remainders.is_empty() {
        return backup::write(format, &facts, claim);
    }
    let lines = remainders.iter().map(|it| format!("\n  {}: {}", it.place, it.reason));
    backup::write(
        format,
        &facts,
        &format!("Deleted values may remain here:{}", String::from_iter(lines)),
    )?;
    Err(Failure::Told)
}
