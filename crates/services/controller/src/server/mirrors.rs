//! Mirror topics: their facts, and what the copiers report.
//!
//! Reports are kept in memory, because each copier repeats its own every few seconds. The facts hold a coarser progress, which is enough for
//! a new active controller.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_metadata_core::{
    CreateMirror, CreateTopic, Decision, Image, Mirror, MirrorProgress, Record, Topic,
    WayBackLeases,
};
use thalweg_metadata_feed::codec::DecodeError;
use thalweg_metadata_feed::codec::mirrors::{
    change_from_proto, link_to_proto, ownership_from_proto, ownership_to_proto, shortened,
    source_from_proto, topic_id_from_text,
};
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_proto::mirror::v1 as mirror;
use thalweg_rpc::Error;
use thalweg_types::{Moment, Timestamp, TopicId};
use tonic::Status;

use super::{Server, translate};

/// After this silence, a copier's lag and problems are no longer shown.
const REPORT_KEPT_MS: u64 = 60_000;

/// Of which problems are kept.
const COPIERS_MAX: usize = 100;

#[derive(Clone, Default)]
pub(super) struct Reports(Arc<Mutex<Board>>);

#[derive(Default)]
struct Board {
    topics: BTreeMap<TopicId, Reported>,
    /// By copier.
    problems: BTreeMap<u64, (Moment, Vec<String>)>,
    leases: WayBackLeases,
}

struct Reported {
    times: MirrorProgress,
    progress: Option<(Moment, mirror::Progress)>,
    /// It does not expire, because stopping the copier must not end the alert.
    late_partition_count: u32,
}

pub(super) async fn describe(server: &Server) -> Result<mirror::DescribeMirrorsResponse, Status> {
    let reports = server.mirrors.clone();
    let decided = server.calls.decide_in_session(move |image, _, now| {
        Ok(Decision { records: Vec::new(), response: reports.0.lock().describe(image, now) })
    });
    let (_, found) = decided.await.map_err(|error| server.status(error))?;
    Ok(mirror::DescribeMirrorsResponse { now_ms: server.clock.now().0, ..found })
}

pub(super) async fn create(
    server: &Server,
    request: mirror::CreateMirrorsRequest,
) -> Result<proto::CreateTopicsResponse, Status> {
    translate::check_count(request.topics.len())?;
    let names: Vec<_> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let topics = request.topics.into_iter().map(|topic| new_mirror(topic, server.new_topic_id()));
    let topics = topics.collect::<Result<Vec<_>, _>>().map_err(invalid)?;
    let (policy, seed, now) =
        (server.placement_policy()?, server.random.next_u64(), server.clock.now());
    let decided =
        server.calls.decide(move |image| image.decide_create_mirrors(&topics, seed, now, &policy));
    let (index, results) = decided.await.map_err(|error| server.status(error))?;
    for topic in results.iter().flatten() {
        tracing::info!(topic = %topic.name, partitions = topic.partition_count, "mirror topic created");
    }
    let topics = names.into_iter().zip(results).map(translate::created).collect();
    Ok(proto::CreateTopicsResponse { topics, index: index.0 })
}

pub(super) async fn alter(
    server: &Server,
    request: mirror::AlterMirrorsRequest,
) -> Result<proto::AlterMirrorsResponse, Status> {
    translate::check_count(request.changes.len() + request.owners.len())?;
    let owners = request.owners.into_iter().map(ownership_from_proto);
    let owners = owners.collect::<Result<Vec<_>, _>>().map_err(invalid)?;
    let changes = request.changes.into_iter().map(change_from_proto);
    let (changes, now) =
        (changes.collect::<Result<Vec<_>, _>>().map_err(invalid)?, server.clock.now());
    let reports = server.mirrors.clone();
    let decided = server.calls.decide(move |image| {
        let mut decision = image.decide_alter_mirrors(&changes, &owners, now)?;
        reports.0.lock().keep_recovery_points(&mut decision.records);
        Ok(decision)
    });
    let (index, ()) = decided.await.map_err(|error| server.status(error))?;
    Ok(proto::AlterMirrorsResponse { index: index.0 })
}

pub(super) async fn report(
    server: &Server,
    request: mirror::ReportProgressRequest,
) -> Result<mirror::ReportProgressResponse, Status> {
    translate::check_count(request.topics.len().max(request.problems.len()))?;
    // The times only grow, so one from a clock that is ahead would stay.
    let now = server.clock.now();
    let times = request.topics.iter().map(|topic| {
        Ok(MirrorProgress {
            topic_id: topic_id_from_text(&topic.topic_id)?,
            epoch: topic.epoch,
            current_at: Timestamp(topic.current_at_ms).min(now),
            recovery_point: topic.recovery_point_ms.map(|ms| Timestamp(ms).min(now)),
        })
    });
    let times = times.collect::<Result<Vec<_>, _>>().map_err(invalid)?;
    let (reports, policy) = (server.mirrors.clone(), Arc::clone(&server.policy));
    let decided = server.calls.decide_in_session(move |image, _, now| {
        let records = image.decide_mirror_progress(&times, &policy).records;
        Ok(Decision { records, response: reports.0.lock().take(image, &request, &times, now) })
    });
    let (_, writable) = decided.await.map_err(|error| server.status(error))?;
    let writable_topic_ids = writable.iter().map(TopicId::to_string).collect();
    Ok(mirror::ReportProgressResponse { writable_topic_ids })
}

impl Board {
    /// Returns the topics that the copier may write back.
    fn take(
        &mut self,
        image: &Image,
        request: &mirror::ReportProgressRequest,
        times: &[MirrorProgress],
        now: Moment,
    ) -> Vec<TopicId> {
        self.topics.retain(|id, _| image.mirror(*id).is_some());
        self.problems.retain(|_, (at, _)| now.ms_since(*at) < REPORT_KEPT_MS);
        if self.problems.len() < COPIERS_MAX || self.problems.contains_key(&request.copier_id) {
            let problems = request.problems.iter().map(|text| shortened(text).to_owned());
            self.problems.insert(request.copier_id, (now, problems.collect()));
        }
        let mut wanted = Vec::new();
        for (asked, &times) in request.topics.iter().zip(times) {
            if image.mirror(times.topic_id).is_none_or(|mirror| mirror.epoch != times.epoch) {
                continue;
            }
            wanted.push((times.topic_id, asked.is_writing_back));
            let known = self.topics.entry(times.topic_id).or_insert(Reported {
                times,
                progress: None,
                late_partition_count: 0,
            });
            if known.times.epoch != times.epoch {
                *known = Reported { times, progress: None, late_partition_count: 0 };
            }
            // Of two copiers, the one that is further counts.
            known.times.current_at = known.times.current_at.max(times.current_at);
            known.times.recovery_point = known.times.recovery_point.max(times.recovery_point);
            known.progress = asked.progress.map(|progress| (now, progress)).or(known.progress);
            known.late_partition_count =
                asked.late_partition_count.unwrap_or(known.late_partition_count);
        }
        let claim =
            if request.is_rescue { WayBackLeases::claim_rescue } else { WayBackLeases::claim };
        claim(&mut self.leases, image, request.copier_id, &wanted, now)
    }

    /// A forced topic shows for good what it may have lost, so it gets the exact point in place of the stored one.
    fn keep_recovery_points(&self, records: &mut [Record]) {
        for record in records {
            if let Record::MirrorChanged { topic_id, mirror } = record
                && let Some(Reported { times, .. }) = self.topics.get(topic_id)
                && mirror.is_forced
                && times.epoch.checked_add(1) == Some(mirror.epoch)
            {
                mirror.recovery_point = mirror.recovery_point.max(times.recovery_point);
            }
        }
    }

    fn describe(&self, image: &Image, now: Moment) -> mirror::DescribeMirrorsResponse {
        let mut topics: Vec<_> = image
            .mirrors()
            .map(|(topic, mirror)| self.describe_topic(topic, mirror, now))
            .collect();
        topics.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        let recent = self.problems.values().filter(|(at, _)| now.ms_since(*at) < REPORT_KEPT_MS);
        let mut problems: Vec<_> = recent.flat_map(|(_, problems)| problems.clone()).collect();
        problems.sort_unstable();
        problems.dedup();
        let owners = image.owners().map(|it| ownership_to_proto(&it)).collect();
        mirror::DescribeMirrorsResponse {
            topics,
            problems,
            owners,
            // The copier of release 0.6.0 asks.
            records_owners: true,
            ..Default::default()
        }
    }

    fn describe_topic(&self, topic: &Topic, mirror: &Mirror, now: Moment) -> mirror::MirrorTopic {
        let mut link = link_to_proto(mirror);
        let reported = self.topics.get(&topic.id).filter(|it| it.times.epoch == mirror.epoch);
        if let Some(Reported { times, .. }) = reported {
            link.current_at_ms = link.current_at_ms.max(times.current_at.0);
            link.recovery_point_ms =
                link.recovery_point_ms.max(times.recovery_point.map(|it| it.0));
        }
        let recent = reported.and_then(|it| it.progress);
        let recent = recent.filter(|(at, _)| now.ms_since(*at) < REPORT_KEPT_MS);
        // The copier measures only the partitions that go on, but a topic with a halted one never catches up.
        let progress = recent.map(|(_, it)| mirror::Progress {
            time_left_ms: it.time_left_ms.filter(|_| mirror.halts.is_empty()),
            ..it
        });
        mirror::MirrorTopic {
            name: topic.name.to_string(),
            topic_id: topic.id.to_string(),
            partition_count: topic.partition_count().unsigned_abs(),
            link: Some(link),
            late_partition_count: reported.map_or(0, |it| it.late_partition_count),
            progress,
        }
    }
}

fn new_mirror(
    asked: mirror::NewMirror,
    new_topic_id: TopicId,
) -> Result<CreateMirror, DecodeError> {
    let replaces = Some(asked.replaces_topic_id.as_str()).filter(|id| !id.is_empty());
    let topic = CreateTopic {
        name: asked.name,
        partition_count: i32::try_from(asked.partition_count).unwrap_or(i32::MAX),
        replication_factor: match asked.replication_factor {
            0 => -1,
            factor => i16::try_from(factor).unwrap_or(i16::MAX),
        },
        assignments: BTreeMap::new(),
        configs: asked.configs.into_iter().map(|(name, value)| (name, Some(value))).collect(),
        new_topic_id,
    };
    Ok(CreateMirror {
        topic,
        source: source_from_proto(asked.source)?,
        replaces: replaces.map(topic_id_from_text).transpose()?,
    })
}

/// The fields are a client's, so the message does not speak of metadata records.
fn invalid(error: DecodeError) -> Status {
    let message = match error {
        DecodeError::Missing { field } => format!("{field} must be set"),
        DecodeError::Invalid { field, value } => format!("invalid {field}: {value}"),
        DecodeError::Malformed(why) => why,
    };
    Error::invalid_request(message).not_applied().into()
}
