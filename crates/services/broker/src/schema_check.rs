//! `thalweg.schema.check`: every key or value names a schema of its topic's subject, or of one in `thalweg.schema.subjects`. The data itself is not validated.
//!
//! A producer registers a schema and sends at once, so an id may be newer than this broker's copy of the registry. The batch then waits
//! briefly for the copy to catch up, and its partition's later batches wait behind it.

use std::sync::{Arc, OnceLock};

use thalweg_controller_client::ControllerClient;
use thalweg_metadata_core::ConfigResource;
use thalweg_metadata_core::config::SCHEMA_SUBJECTS_CONFIG;
use thalweg_metadata_feed::Feed;
use thalweg_panics::essential;
use thalweg_record::{BatchError, DecompressLimits, ProduceLimits, check_produced, records};
use thalweg_registry_core::State;
use thalweg_registry_feed::{Parts, RegistryFeed};
use thalweg_routes::BrokerPort;
use thalweg_rpc::RecordError;
use thalweg_schema::framing::{Framed, Part, SchemaId};
use thalweg_types::ErrorCode;
use tokio::runtime::Handle;
use tokio::sync::MutexGuard;
use tokio::task::{AbortHandle, unconstrained};

use crate::error::{AppendError, InvalidRecords};
use crate::partition::Partition;
use crate::record_errors;

/// The registry is followed only from the first checked batch on.
#[derive(Default, derive_more::Debug)]
#[debug("Schemas")]
pub(crate) struct Schemas {
    connected: OnceLock<(Arc<RegistryFeed>, Handle)>,
    following: OnceLock<AbortHandle>,
}

/// The subjects whose schemas a topic takes.
#[derive(Clone, Copy)]
struct Subjects<'a> {
    topic: &'a str,
    /// Separated by commas. One that ends in `*` stands for all that begin so.
    further: &'a str,
}

/// The records of a batch that fail the check.
#[derive(Default)]
struct Faults {
    records: Vec<RecordError>,
    has_unknown_id: bool,
}

impl Schemas {
    pub(crate) fn connect(
        &self,
        feed: Feed,
        controller: ControllerClient,
        brokers: Arc<dyn BrokerPort>,
    ) {
        let registry = RegistryFeed::new(Parts { feed, controller, brokers, keeps_texts: false });
        self.connected.get_or_init(|| (Arc::new(registry), Handle::current()));
    }

    /// Hold the result until the batch has its place in the partition's order.
    pub(crate) async fn check<'a>(
        &self,
        feed: &Feed,
        partition: &'a Partition,
        batch: &[u8],
        parts: [bool; 2],
    ) -> Result<MutexGuard<'a, ()>, AppendError> {
        // The mutex is fair. A busy task must not yield before it has its place in the queue.
        let turn = unconstrained(partition.schema_turn.lock()).await;
        self.check_records(feed, partition, batch, parts).await?;
        Ok(turn)
    }

    async fn check_records(
        &self,
        feed: &Feed,
        partition: &Partition,
        batch: &[u8],
        parts: [bool; 2],
    ) -> Result<(), AppendError> {
        let registry = self.followed().ok_or(AppendError::SchemasUnavailable)?;
        let (image, topic) = (feed.image(), ConfigResource::Topic(partition.id().topic_id));
        let further = image.config(&topic, SCHEMA_SUBJECTS_CONFIG).unwrap_or_default();
        let name = partition.name();
        let subjects = Subjects { topic: name.topic.as_str(), further };
        let find = || find_faults(&registry.copy().state, subjects, batch, parts);
        let found = find();
        if found.as_ref().is_ok_and(|faults| faults.records.is_empty()) {
            return Ok(());
        }
        // A damaged batch is refused as damaged, not for its schemas.
        let limits = ProduceLimits { batch_bytes_max: partition.rules().batch_bytes_max };
        if record_errors::is_duplicate(partition, &check_produced(batch, &limits)?.header) {
            return Ok(());
        }
        let faults = match found? {
            faults if !faults.has_unknown_id => faults,
            _ if registry.catch_up_briefly().await => find()?,
            _ => return Err(AppendError::SchemasUnavailable),
        };
        match faults.records.is_empty() {
            true => Ok(()),
            false => Err(InvalidRecords {
                code: ErrorCode::InvalidRecord,
                records: faults.records.into(),
            }
            .into()),
        }
    }

    fn followed(&self) -> Option<&RegistryFeed> {
        let (registry, runtime) = self.connected.get()?;
        self.following.get_or_init(|| {
            let registry = Arc::clone(registry);
            runtime
                .spawn(essential("the task that follows the schema registry", async move {
                    registry.follow().await
                }))
                .abort_handle()
        });
        Some(registry)
    }

    pub(crate) fn stop(&self) {
        self.following.get().inspect(|task| task.abort());
    }
}

fn find_faults(
    state: &State,
    subjects: Subjects<'_>,
    batch: &[u8],
    parts: [bool; 2],
) -> Result<Faults, BatchError> {
    // Nearly every record has the ids of the one before it.
    let (mut faults, mut passed) = (Faults::default(), [None; 2]);
    for (index, record) in (0..).zip(&records(batch, &DecompressLimits::default())?) {
        let record = record?;
        for (part, bytes) in [(Part::Key, record.key), (Part::Value, record.value)] {
            let Some(bytes) = bytes.filter(|_| parts[part as usize]) else { continue };
            let headers = record.headers.clone().map(|header| (header.key, header.value));
            let id = Framed::of(part, bytes, headers).map(|framed| framed.id);
            if id.is_some_and(|id| {
                passed[part as usize] == Some(id) || subjects.have(state, id, part)
            }) {
                passed[part as usize] = id;
                continue;
            }
            faults.has_unknown_id |= id.is_some();
            record_errors::name(&mut faults.records, index, || {
                let (name, subject) = (part.name(), subjects.in_words(part));
                match id {
                    Some(id) => {
                        format!("the {name} has schema {id}, which is not in the subject {subject}")
                    }
                    None => format!(
                        "the {name} has no schema id, and the topic needs one of the subject {subject}"
                    ),
                }
            });
            break;
        }
    }
    Ok(faults)
}

impl Subjects<'_> {
    fn have(self, state: &State, id: SchemaId, part: Part) -> bool {
        let is_further = |subject: &str| {
            self.further.split(',').map(str::trim).any(|named| match named.strip_suffix('*') {
                Some(prefix) => subject.starts_with(prefix),
                None => subject == named,
            })
        };
        let passes = |id| {
            state.is_in_subject(id, &part.subject_of(self.topic))
                || state.uses(id).any(|(it, _)| is_further(it) && state.is_in_subject(id, it))
        };
        match id {
            SchemaId::Number(id) => passes(id),
            SchemaId::Guid(guid) => state.ids_of_guid(&guid.to_string()).any(passes),
        }
    }

    fn in_words(self, part: Part) -> String {
        match (part.subject_of(self.topic), self.further) {
            (own, "") => own,
            (own, _) => format!("{own} or in {SCHEMA_SUBJECTS_CONFIG}"),
        }
    }
}

impl Drop for Schemas {
    fn drop(&mut self) {
        self.stop();
    }
}
