//! The copier: a few loops that share the latest survey, and one worker for each leader of the source and each direction.
//!
//! | module | loop |
//! |---|---|
//! | `assign` | surveys both clusters, and gives each worker its partitions |
//! | `forward`, `backward` | copy records |
//! | `upkeep` | creates and grows topics, keeps configs and ACLs, and lets demoted topics follow |
//! | `promoted` | finds late records, and gives the source the log starts of the way back |
//! | `rounds` | moves offsets and schemas, and names groups on the wrong side |
//! | `progress` | measures the lag, and reports to the cluster |
//!
//! No loop ends at an error. It names the problem, and tries again.

mod assign;
mod backward;
mod forward;
mod problems;
mod progress;
mod promoted;
mod rounds;
mod slots;
mod upkeep;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_mirror_core::Direction;
use thalweg_mirror_core::configs::Configs;
use thalweg_mirror_core::survey::Survey;
use thalweg_types::TopicName;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::Clusters;
use problems::Problems;
use progress::Tracked;

/// Of surveys, rounds and reports.
const INTERVAL: Duration = Duration::from_secs(5);

struct Copier {
    clusters: Clusters,
    /// Tells this process's reports from those of other copiers.
    id: u64,
    view: watch::Sender<Arc<View>>,
    /// Asks for a survey soon.
    resurvey: Notify,
    /// Asks for a report soon.
    report: Notify,
    problems: Problems,
    tracked: Mutex<Tracked>,
}

/// The latest survey, with the source's configs.
#[derive(Default)]
struct View {
    survey: Survey,
    configs: BTreeMap<TopicName, Configs>,
    /// `None` before the first survey.
    at: Option<Instant>,
}

/// Copies until the future is dropped. `id` must be random.
pub async fn run_copier(clusters: Clusters, id: u64) -> ! {
    let copier = Arc::new(Copier {
        clusters,
        id,
        view: watch::Sender::default(),
        resurvey: Notify::new(),
        report: Notify::new(),
        problems: Problems::default(),
        tracked: Mutex::default(),
    });
    tokio::select! {
        biased;
        never = Box::pin(assign::run(&copier)) => never,
        never = Box::pin(upkeep::run(&copier)) => never,
        never = Box::pin(promoted::run(&copier)) => never,
        never = Box::pin(rounds::name_misplaced(&copier)) => never,
        never = Box::pin(rounds::run(&copier, Direction::Forward)) => never,
        never = Box::pin(rounds::run(&copier, Direction::Back)) => never,
        never = Box::pin(progress::measure(&copier)) => never,
        never = Box::pin(progress::report(&copier)) => never,
    }
}

impl Copier {
    fn view(&self) -> Arc<View> {
        Arc::clone(&self.view.borrow())
    }
}
