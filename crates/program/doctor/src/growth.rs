//! What adding partitions means for a topic's readers. `thalweg topic add-partitions` and the console both say it.

use thalweg_proto::admin::v1 as proto;
use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_proto::stubs::Transport;
use tokio::time::timeout;

use crate::readers::{GROUPS_PER_CALL, Readers, SEARCH_TIME_MAX};

pub const KEYS_MOVE: &str = "Most keys go to another partition after this change, so a consumer may \
                             see a key's new records before its old ones.";

pub const VALUES_STAY: &str = "The topic is compacted, and compaction works within a partition. So \
                               a key that moves keeps its old value for good, even after a \
                               tombstone, and a reader that rebuilds a table may end up with it.";

/// The groups of one topic that new partitions can harm, as far as the caller may describe them.
#[derive(Debug)]
pub struct Risks {
    /// Share groups that hand out records in order by key.
    ordered: Vec<String>,
    /// Streams groups, whose changelogs must have as many partitions as their sources.
    stopping: Vec<String>,
    is_complete: bool,
}

impl Risks {
    /// Never fails, because whoever may add partitions need not be allowed to look at groups.
    pub async fn of(admin: &mut AdminClient<impl Transport>, topic: &str) -> Self {
        let Readers { groups, is_complete } = Readers::of(admin, topic).await;
        let of_type = |wanted| -> Vec<_> {
            groups.iter().filter(|it| it.r#type() == wanted).map(|it| it.group_id.clone()).collect()
        };
        let queues = of_type(proto::GroupType::Share);
        let ordered = timeout(SEARCH_TIME_MAX, ordered(admin, &queues)).await.ok().flatten();
        Self {
            is_complete: is_complete && ordered.is_some(),
            ordered: ordered.unwrap_or_default(),
            stopping: of_type(proto::GroupType::Streams),
        }
    }

    /// Whole sentences. `shown` makes a group's name fit for display.
    pub fn warnings(&self, shown: impl Fn(&str) -> String) -> Vec<String> {
        let mut warnings = Vec::new();
        warnings.extend(self.ordered.iter().map(|group| {
            format!(
                "The share group {} keeps order by key only within a partition, so a key's new \
                 records can overtake its unfinished ones.",
                shown(group)
            )
        }));
        warnings.extend(self.stopping.iter().map(|group| {
            format!(
                "If the Kafka Streams application {} has state or joins, it fails after this \
                 change, until it is reset or gets a new application.id.",
                shown(group)
            )
        }));
        if !self.is_complete {
            warnings.push("Not all groups could be checked for harm from this change.".into());
        }
        warnings
    }
}

/// Those of `queues` that have order by key.
async fn ordered(
    admin: &mut AdminClient<impl Transport>,
    queues: &[String],
) -> Option<Vec<String>> {
    let mut ordered = Vec::new();
    for queues in queues.chunks(GROUPS_PER_CALL as usize) {
        let resource = |queue: &String| proto::ConfigResource {
            resource: Some(proto::config_resource::Resource::Group(queue.clone())),
        };
        let resources = queues.iter().map(resource).collect();
        let described = admin.describe_configs(proto::DescribeConfigsRequest { resources }).await;
        for (queue, described) in queues.iter().zip(described.ok()?.into_inner().resources) {
            let mut configs = described.configs.iter();
            if configs.any(|it| it.name == "thalweg.share.order" && it.value() == "key") {
                ordered.push(queue.clone());
            }
        }
    }
    Some(ordered)
}
