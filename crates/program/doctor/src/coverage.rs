//! Which topics' records a backup has. `thalweg backup` and the console both say it.
//!
//! The cluster calls a backup complete if it has all records of the tiered topics, even if there are none.

use thalweg_notation::amounts::counted;
use thalweg_proto::admin::v1::DescribeBucketRequest;
use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_proto::stubs::Transport;

use crate::facts::topics;
use crate::view::View;

pub const HOW_TO_TIER: &str =
    "To back up a topic, run `thalweg config set topic NAME remote.storage.enable=true`.";

#[derive(Debug)]
pub struct Coverage {
    /// The topics without tiered storage that the caller may describe.
    pub untiered: Vec<String>,
    /// `None` if the topics could not be listed.
    pub view: Option<View>,
    /// The cluster has topics, and none of them is tiered.
    pub has_no_records: bool,
}

impl Coverage {
    /// Never fails, because describing topics needs other permissions than a backup does.
    pub async fn of(admin: &mut AdminClient<impl Transport>) -> Self {
        let (listed, view) = topics(admin).await.ok().unzip();
        let (tiered, untiered): (Vec<_>, Vec<_>) = (listed.into_iter().flatten())
            .filter(|it| !it.internal)
            .partition(|it| it.partitions.iter().all(|it| it.archive.is_some()));
        let has_no_records = match view {
            _ if !tiered.is_empty() => false,
            Some(View::Whole) => !untiered.is_empty(),
            // A hidden topic may be tiered. The gateway asks the brokers about the bucket only if one is.
            _ => (admin.describe_bucket(DescribeBucketRequest::default()).await)
                .is_ok_and(|it| it.get_ref().brokers.is_empty()),
        };
        Self { untiered: untiered.into_iter().map(|it| it.name).collect(), view, has_no_records }
    }

    /// What every backup lacks, if anything. It completes a sentence such as "The backup has".
    pub fn lack(&self) -> Option<String> {
        if self.has_no_records {
            return Some("no topic's records, because no topic has tiered storage".to_owned());
        }
        let (all, name) = (counted(self.untiered.len(), "topic"), self.untiered.first()?);
        Some(format!("no records of {all} without tiered storage, such as {name}"))
    }
}
