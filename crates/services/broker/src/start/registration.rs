//! Registers the broker, with the history that its disk remembers.
//!
//! Controllers that went back in time refuse it. The broker then waits and offers its stock (its copy of the metadata and the ends of its
//! logs), until an operator starts a recovery (C7).

use std::sync::Arc;
use std::time::Duration;

use thalweg_controller_client::{ControllerClient, Registered, Registering};
use thalweg_metadata_core::{DiskPast, Image, NodeRole};
use thalweg_metadata_feed::Feed;
use thalweg_metadata_feed::codec::stock_to_proto;
use thalweg_storage::{LogDir, Note, StorageError};
use thalweg_types::{ErrorCode, IncarnationId, Uuid};
use tokio::time::{Instant, sleep};

use super::StartError;
use crate::blocking::spawn_blocking;
use crate::metadata_copy::MetadataCopy;
use crate::options::BrokerOptions;
use crate::partition::holding_of;

/// Time between two attempts to register, and between two log lines about them.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Time between two offers of the stock, which may take megabytes.
const OFFER_INTERVAL: Duration = Duration::from_millis(500);

/// How many starts in a row may end after registering but before the metadata copy shows that registration.
const INCARNATIONS_KEPT: usize = 16;

/// Returns the registration, and the metadata that the disk had seen before it.
pub(super) async fn register(
    controller: &ControllerClient,
    feed: &Feed,
    options: &BrokerOptions,
    log_dir: &Arc<LogDir>,
) -> Result<(Registered, Image), StartError> {
    let (dir, incarnation) = (Arc::clone(log_dir), options.incarnation);
    let recalled = spawn_blocking(move || recall(&dir, incarnation)).await;
    let (past, copy) = recalled.map_err(|_| StartError::Interrupted)??;
    let meta = log_dir.meta();
    let mut registering = Registering {
        role: NodeRole::Broker,
        has_bucket: options.tiered_storage.is_some(),
        dir_id: meta.dir_id,
        incarnation,
        cluster_id: meta.cluster_id,
        node_id: meta.node_id,
        accept_empty_dir: options.accept_empty_dir,
        previous_broker_epoch: log_dir.clean_session(),
        endpoints: options.endpoints.clone(),
        rack: options.rack.clone(),
        suspect: log_dir.suspects().iter().filter_map(|suspect| suspect.id).collect(),
        past: None,
        stock: None,
    };
    let mut logged: Option<(ErrorCode, Instant)> = None;
    loop {
        let follows = feed.image().last_incarnation(meta.dir_id);
        registering.past = Some(DiskPast { follows, ..past.clone() });
        let error = match controller.register(registering.clone()).await {
            Ok(registered) => {
                options.refusal.send_replace(None);
                return Ok((registered, copy));
            }
            Err(error) => error,
        };
        let is_recovery_due = error.code == ErrorCode::StaleControllerEpoch;
        if is_recovery_due && registering.stock.is_none() {
            let logs = log_dir.logs().into_iter().map(|log| (log.id(), log.inspect(holding_of)));
            registering.stock = Some(stock_to_proto(&copy, &logs.collect()));
            continue;
        }
        if is_recovery_due && options.recovers_alone {
            tracing::warn!("the metadata is older than the logs; recovering it from their copy");
            controller.recover_now().await.map_err(StartError::Refused)?;
            continue;
        }
        // The broker's previous session may not have expired yet, and controllers may start later than their brokers.
        let is_held = error.code == ErrorCode::DuplicateBrokerRegistration;
        if !(error.retriable || is_held || is_recovery_due) {
            return Err(StartError::Refused(error));
        }
        if logged.is_none_or(|(code, at)| code != error.code || at.elapsed() >= LOG_INTERVAL) {
            logged = Some((error.code, Instant::now()));
            tracing::warn!(%error, "broker cannot register with the controller; retrying");
        }
        options.refusal.send_replace(Some(error.message));
        sleep(if is_recovery_due { OFFER_INTERVAL } else { RETRY_INTERVAL }).await;
    }
}

/// Reads the disk's history, and adds this process to it before any controller can learn of the process (R20). Waits for the disk.
fn recall(log_dir: &LogDir, own: IncarnationId) -> Result<(DiskPast, Image), StorageError> {
    let copy = MetadataCopy::read(log_dir)?;
    let noted = log_dir.read_note(Note::Sessions)?.concat();
    let (earlier, _) = noted.as_chunks::<16>();
    let latest = std::iter::once(own.0.as_bytes()).chain(earlier).take(INCARNATIONS_KEPT);
    let latest: Vec<[u8; 16]> = latest.copied().collect();
    log_dir.replace_note(Note::Sessions, latest.as_flattened())?;
    // Refused starts must not push out the last accepted one.
    let incarnations = latest.into_iter().map(|id| IncarnationId(Uuid::from_bytes(id)));
    let incarnations = incarnations.chain(copy.last_incarnation(log_dir.meta().dir_id)).collect();
    Ok((DiskPast { incarnations, seen: copy.seen(), follows: None }, copy))
}
