//! Detects changes in a group's subscriptions and topics.
//!
//! The group stores a hash of its topics' names, ids and partition counts. After topics are created, grown or deleted, the next heartbeat
//! recomputes the hash, and a different hash raises the group epoch. So a thousand new topics cost each group one check, and nothing more
//! if its own topics are unchanged.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_client_core::Pattern;

use super::group::Group;
use super::sizes::{RecordLimits, matched};
use crate::membership::after;
use crate::record::{ConsumerGroupMetadata, Record, RegularExpression, RegularExpressionKey};
use crate::step::Step;
use crate::topics::hash_of;

impl Group {
    /// Raises the group epoch if a subscription or a subscribed topic has changed.
    pub(super) fn raise_epoch_if_changed(
        &mut self,
        is_subscription_changed: bool,
        step: &mut Step<'_>,
    ) {
        self.raise_epoch_for(None, is_subscription_changed, step);
    }

    /// Like [`Self::raise_epoch_if_changed`], during the heartbeat of a member whose expression is `own`.
    pub(super) fn raise_epoch_for(
        &mut self,
        own: Option<&str>,
        is_subscription_changed: bool,
        step: &mut Step<'_>,
    ) {
        let is_due = own.is_some_and(|own| self.stale_expressions.contains(own));
        if !is_subscription_changed && !self.is_metadata_stale && !is_due {
            return;
        }
        self.refresh_expressions(own, step);
        self.is_metadata_stale = false;
        let metadata_hash = hash_of(self.subscribed_topics(), step.topics);
        if is_subscription_changed || metadata_hash != self.metadata_hash {
            self.raise_epoch(metadata_hash, step);
        }
    }

    fn raise_epoch(&mut self, metadata_hash: i64, step: &mut Step<'_>) {
        if self.has_topics_record {
            self.emit(step, Record::ConsumerTopics(self.id.clone(), None));
        }
        let value = ConsumerGroupMetadata { epoch: after(self.epoch), metadata_hash };
        self.emit(step, Record::ConsumerGroup(self.id.clone(), Some(value)));
    }

    // ---- Regular expressions ----

    /// Drops unused expressions and resolves new ones. Known expressions are resolved again only if topics have changed.
    fn refresh_expressions(&mut self, own: Option<&str>, step: &mut Step<'_>) {
        let limits = RecordLimits::of_records(step.config.records_bytes_max);
        let members = self.members.values();
        let used: BTreeSet<Arc<str>> =
            members.filter_map(|member| member.metadata.subscribed_regex.clone()).collect();
        let unused = self.expressions.keys().filter(|known| !used.contains(*known));
        for expression in unused.cloned().collect::<Vec<_>>() {
            self.emit(step, self.expression_record(&expression, None));
        }
        let stale = std::mem::take(&mut self.stale_expressions);
        for expression in used {
            let is_stale = self.is_metadata_stale || stale.contains(&expression);
            if !is_stale && self.expressions.contains_key(&expression) {
                continue;
            }
            if step.topics.is_filtered() && own != Some(&*expression) {
                self.stale_expressions.insert(expression);
                continue;
            }
            // The expression was valid when the member sent it. If this version rejects it, it matches nothing.
            let matched = Pattern::new(&expression)
                .map(|pattern| limits.cut_names(matched(&pattern, step.topics)))
                .unwrap_or_default();
            if self.expressions.get(&expression) != Some(&matched) {
                let value = RegularExpression {
                    topics: matched.into_iter().collect(),
                    version: 0,
                    resolved_at: step.now.wall,
                };
                self.emit(step, self.expression_record(&expression, Some(value)));
            }
        }
    }

    pub(super) fn expression_record(
        &self,
        expression: &Arc<str>,
        value: Option<RegularExpression>,
    ) -> Record {
        let (group, regular_expression) = (self.id.clone(), Arc::clone(expression));
        Record::RegularExpression(RegularExpressionKey { group, regular_expression }, value)
    }
}
