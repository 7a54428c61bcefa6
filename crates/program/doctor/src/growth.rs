//! What adding partitions means for a topic's readers. `thalweg topic add-partitions` and the console both say it.

use std::time::Duration;

use thalweg_proto::admin::v1 as proto;
use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_proto::security::v1::security_client::SecurityClient;
use thalweg_proto::stubs::Transport;
use thalweg_types::Holder;
use tonic::Status;

use crate::view::View;

pub const KEYS_MOVE: &str = "Most keys go to another partition after this change, so a consumer may \
                             see a key's new records before its old ones.";

/// The server's limit for one call about lag.
const GROUPS_PER_CALL: u32 = 100;
/// A warning must not hold up the change for long.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(10);
const NAMED_GROUPS_MAX: usize = 20;

/// The level of `thalweg.version` from which coordinators know which partitions were added.
const ADDED_PARTITIONS_LEVEL: i32 = 5;
const READ_ADDED_CONFIG: &str = "thalweg.read.added.partitions";

/// The groups of one topic that new partitions can harm, as far as the caller may describe them.
#[derive(Debug, Default)]
pub struct Risks {
    /// Groups that skip the first records of a new partition if their reset policy is the latest offset. No server knows that policy.
    skipping: Vec<String>,
    /// Share groups that hand out records in order by key.
    ordered: Vec<String>,
    /// Streams groups, whose changelogs must have as many partitions as their sources.
    stopping: Vec<String>,
    has_level: bool,
    is_complete: bool,
}

impl Risks {
    /// Never fails, because whoever may add partitions need not be allowed to look at groups.
    pub async fn of(
        admin: &mut AdminClient<impl Transport>,
        security: &mut SecurityClient<impl Transport>,
        topic: &str,
    ) -> Self {
        let mut risks = Self { is_complete: true, ..Self::default() };
        let search = async { Some(risks.search(admin, topic).await.ok()?.settled(security).await) };
        let searched = tokio::time::timeout(SEARCH_TIME_MAX, search).await;
        risks.is_complete &= searched == Ok(Some(View::Whole));
        risks
    }

    /// Whole sentences. `shown` makes a group's name fit for display.
    pub fn warnings(&self, shown: impl Fn(&str) -> String) -> Vec<String> {
        let mut warnings = Vec::new();
        if !self.skipping.is_empty() {
            let named = self.skipping.iter().take(NAMED_GROUPS_MAX).map(|group| shown(group));
            let mut names = named.collect::<Vec<_>>().join(", ");
            if self.skipping.len() > NAMED_GROUPS_MAX {
                names += &format!(" and {} more", self.skipping.len() - NAMED_GROUPS_MAX);
            }
            let first =
                if self.has_level { "" } else { "`thalweg cluster features --latest`, and " };
            warnings.push(format!(
                "These groups may skip the first records of the new partitions: {names}. That \
                 happens to consumers that start at the latest offset. To prevent it, run \
                 {first}`thalweg config set group GROUP {READ_ADDED_CONFIG}=true` before anything \
                 is written there."
            ));
        }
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
            warnings.push("Not all groups could be checked for records that they may skip.".into());
        }
        warnings
    }

    async fn search(
        &mut self,
        admin: &mut AdminClient<impl Transport>,
        topic: &str,
    ) -> Result<View, Status> {
        let features = admin.describe_features(proto::DescribeFeaturesRequest {}).await?;
        let mut features = features.into_inner().features.into_iter();
        self.has_level =
            features.any(|it| it.name == "thalweg.version" && it.level >= ADDED_PARTITIONS_LEVEL);
        let mut request =
            proto::ListGroupsRequest { page_size: GROUPS_PER_CALL, ..Default::default() };
        let mut view = View::Whole;
        loop {
            let page = admin.list_groups(request.clone()).await?.into_inner();
            self.is_complete &= page.unreached.is_empty();
            view.add(page.filtered);
            // Old clients commit under the empty name, which the call about lag cannot ask for.
            let ids = page.groups.into_iter().map(|it| it.group_id).filter(|id| !id.is_empty());
            self.check(admin, topic, ids.collect()).await?;
            if page.next_page_token.is_empty() {
                return Ok(view);
            }
            request.page_token = page.next_page_token;
        }
    }

    async fn check(
        &mut self,
        admin: &mut AdminClient<impl Transport>,
        topic: &str,
        group_ids: Vec<String>,
    ) -> Result<(), Status> {
        if group_ids.is_empty() {
            return Ok(());
        }
        let request = proto::GroupLagRequest { group_ids, records_only: true };
        let mut readers = admin.group_lag(request).await?.into_inner().groups;
        self.is_complete &= readers.iter().all(|group| group.error.is_none());
        readers.retain(|group| group.partitions.iter().any(|row| row.topic == topic));
        if readers.is_empty() {
            return Ok(());
        }
        let resource = |group: &proto::GroupLag| proto::ConfigResource {
            resource: Some(proto::config_resource::Resource::Group(group.group_id.clone())),
        };
        let resources = readers.iter().map(resource).collect();
        let described = admin.describe_configs(proto::DescribeConfigsRequest { resources }).await?;
        for (group, described) in readers.into_iter().zip(described.into_inner().resources) {
            self.add(group, &described.configs);
        }
        Ok(())
    }

    fn add(&mut self, group: proto::GroupLag, configs: &[proto::DescribedConfig]) {
        let is_set = |name, value| configs.iter().any(|it| it.name == name && it.value() == value);
        if group.r#type() == proto::GroupType::Share {
            self.ordered.extend(is_set("thalweg.share.order", "key").then_some(group.group_id));
            return;
        }
        if group.r#type() == proto::GroupType::Streams {
            self.stopping.push(group.group_id.clone());
        }
        // A group without members does not show which protocol its consumers speak.
        let is_of_gateway =
            |member: &proto::MemberLag| Holder::of(&member.member_id.as_str().into()).is_some();
        let speaks_grpc = !group.members.is_empty() && group.members.iter().all(is_of_gateway);
        let is_safe = self.has_level && (speaks_grpc || is_set(READ_ADDED_CONFIG, "true"));
        self.skipping.extend((!is_safe).then_some(group.group_id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(id: &str, members: &[&str]) -> proto::GroupLag {
        let member =
            |id: &&str| proto::MemberLag { member_id: (*id).to_owned(), ..Default::default() };
        let members = members.iter().map(member).collect();
        proto::GroupLag { group_id: id.to_owned(), members, ..Default::default() }
    }

    fn judged(has_level: bool) -> Risks {
        let holder =
            Holder { node: thalweg_types::NodeId(1), epoch: thalweg_types::BrokerEpoch(2) };
        let ours = holder.member_id(thalweg_types::Uuid::ZERO);
        let (name, value) = (READ_ADDED_CONFIG.to_owned(), Some("true".to_owned()));
        let config = proto::DescribedConfig { name, value, ..Default::default() };
        let mut risks = Risks { has_level, is_complete: true, ..Risks::default() };
        risks.add(group("grpc", &[ours.as_str()]), &[]);
        risks.add(group("mixed", &[ours.as_str(), "java"]), &[]);
        risks.add(group("stopped", &[]), &[]);
        risks.add(group("configured", &["java"]), &[config]);
        risks
    }

    #[test]
    fn a_group_is_safe_with_the_config_or_with_only_members_of_gateways() {
        assert_eq!(judged(true).skipping, ["mixed", "stopped"]);
    }

    #[test]
    fn a_streams_group_is_named_because_its_changelogs_would_not_fit() {
        let mut risks = judged(true);
        risks.add(
            proto::GroupLag { r#type: proto::GroupType::Streams.into(), ..group("app", &[]) },
            &[],
        );
        assert!(risks.warnings(str::to_owned)[1].contains("Kafka Streams application app "));
    }

    #[test]
    fn no_group_is_safe_before_the_feature_level() {
        let risks = judged(false);
        assert_eq!(risks.skipping.len(), 4);
        assert!(risks.warnings(str::to_owned)[0].contains("cluster features --latest"));
    }
}
