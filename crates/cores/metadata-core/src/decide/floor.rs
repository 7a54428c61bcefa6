//! Raises a cluster that an earlier release has left below the floor (ADR 77).

use thalweg_types::access::ResourceType;
use thalweg_types::{Timestamp, TopicName};

use super::{Decision, Policy};
use crate::SCHEMAS_TOPIC;
use crate::access::{AUDIT_TOPIC, Pattern, PatternFilter, Rule, RuleFilter, SecurityFact};
use crate::features::{FEATURES, GROUP_VERSION};
use crate::image::{Image, Topic};
use crate::record::Record;

/// Each name was a user's to take until its feature was on.
const RESERVED_BY: [(&str, &str); 2] =
    [(AUDIT_TOPIC, "security.version"), (SCHEMAS_TOPIC, "registry.version")];

impl Image {
    /// Raises every feature to its highest level: there is no way back to the release that ran, so nothing is gained by staying lower.
    /// The facts must be committed together. The response is that of [`Self::decide_free_reserved_names`].
    ///
    /// Registrations do not count, because they are those of stopped nodes. An older node that returns is refused.
    pub fn decide_raise_from_below_floor(
        &self,
        policy: &Policy,
    ) -> Decision<Vec<(TopicName, TopicName)>> {
        let raised = FEATURES.iter().filter(|it| it.name != GROUP_VERSION);
        let mut records = Vec::from_iter(
            raised.map(|it| Record::FeatureSet { name: it.name.into(), level: it.level_max }),
        );
        let freeing = self.decide_free_reserved_names();
        records.extend(freeing.records);
        records.extend(self.factor_ranges_after(&records, policy));
        Decision { records, response: freeing.response }
    }

    /// Renames the users' topics whose names are now reserved. The response has the old and the new name of each.
    pub fn decide_free_reserved_names(&self) -> Decision<Vec<(TopicName, TopicName)>> {
        let (mut records, mut response) = (Vec::new(), Vec::new());
        for (name, feature) in RESERVED_BY {
            if let Some(topic) = self.topic(name).filter(|_| self.feature_level(feature) == 0) {
                let (name, facts) = self.renaming(topic);
                response.push((topic.name.clone(), name));
                records.extend(facts);
            }
        }
        Decision { records, response }
    }

    /// A topic changes its name by a passage through the trash, which takes its groups' offsets along.
    /// The new name begins with the old one, so that ACLs for a prefix still hold. Those for the name itself are copied.
    fn renaming(&self, topic: &Topic) -> (TopicName, Vec<Record>) {
        let (topic_id, old) = (topic.id, &topic.name);
        let trashed = Record::TopicTrashed { topic_id, name: old.clone(), at: Timestamp(0) };
        let in_trash = self.with(std::slice::from_ref(&trashed));
        let restore = |number: u32| {
            let name = TopicName::new(&format!("{old}-renamed-{number}")).ok()?;
            let restored = in_trash.decide_restore_topic(topic_id, name.as_str()).ok()?;
            Some((name, restored.records))
        };
        let (name, mut records) =
            (1..u32::MAX).find_map(restore).expect("a cluster has fewer topics than that");
        records.insert(0, trashed);
        let of_name = RuleFilter {
            resource: Some(ResourceType::Topic),
            pattern: PatternFilter::Is(Pattern::Literal),
            name: Some(old.to_string()),
            ..RuleFilter::default()
        };
        let copy = |rule: &Rule| Rule { name: name.to_string(), ..rule.clone() };
        let copies = self.access().rules(&of_name).into_iter().map(copy);
        records.extend(copies.map(|rule| Record::Security(SecurityFact::RuleAdded(rule))));
        (name, records)
    }
}
