//! Copies the groups' configs, ACLs, roles and quotas of a mirror's source, by the steps that `apply` takes.

mod changes;

use std::collections::BTreeSet;

use thalweg_client::Admin;
use thalweg_metadata_core::access::{ADMIN_ROLE, EVERYONE, Pattern, Permission, Rule, WILDCARD};
use thalweg_mirror::RULES_MAX;
use thalweg_proto::security::v1::WhoAmIRequest;
use thalweg_types::TopicName;
use thalweg_types::access::{Operation, ResourceType};

use super::arguments::Section;
use super::kafka::Reader;
use super::plan::{self, Step};
use super::{Manifest, check, gateway, steps};
use crate::client::{Failure, Server};

const ROLE: &str = "Role:";

/// What a source has, and what of it can be copied.
pub(in crate::commands) struct Settings {
    manifest: Manifest,
    sections: Vec<Section>,
    /// Each with its reason.
    pub(in crate::commands) left_out: Vec<String>,
    /// Why no ACL is copied.
    pub(in crate::commands) refusal: Option<String>,
}

impl Settings {
    pub(in crate::commands) async fn of_groups(
        source: (Admin, Option<&Server>),
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<Self, Failure> {
        let mut settings = Self::read(source, vec![Section::Groups], Section::Groups).await?;
        settings.manifest.groups.retain(|id, _| is_wanted(id));
        Ok(settings)
    }

    /// ACLs, roles and quotas.
    pub(in crate::commands) async fn of_rights(
        source: (Admin, Option<&Server>),
    ) -> Result<Self, Failure> {
        Self::read(source, vec![Section::Rules, Section::Quotas], Section::Roles).await
    }

    /// Kafka's protocol has no roles, and not all configs of a queue. So `own` is read over gRPC if the source is a Thalweg whose address is
    /// known.
    async fn read(
        (admin, grpc): (Admin, Option<&Server>),
        mut sections: Vec<Section>,
        own: Section,
    ) -> Result<Self, Failure> {
        let reader = Reader::read(admin, &sections).await?;
        let mut left_out = reader.left_out();
        let Reader { mut manifest, lists_acls, mut lost_denial, .. } = reader;
        for rule in
            manifest.rules.iter().filter(|it| grpc.is_none() && it.principal.starts_with(ROLE))
        {
            let why = format!("the members of {}: set source.grpc", rule.principal);
            if rule.permission == Permission::Deny {
                lost_denial = Some(why);
            } else if !left_out.contains(&why) {
                left_out.push(why);
            }
        }
        // The other ACLs would allow what that one denies.
        let refusal = lost_denial
            .map(|acl| format!("no ACL is copied, because one that denies cannot be: {acl}"));
        if !lists_acls || refusal.is_some() {
            sections.retain(|section| *section != Section::Rules);
        }
        if let Some(grpc) = grpc {
            let Manifest { groups, members, .. } = gateway::manifest(grpc, &[own]).await?;
            (manifest.groups, manifest.members) = (groups, members);
            sections.extend((own == Section::Roles).then_some(own));
        }
        Ok(Self { manifest, sections, left_out, refusal })
    }

    pub(in crate::commands) fn rule_count(&self) -> usize {
        self.manifest.rules.len()
    }

    /// The principals whose ACLs let them write to one of `topics`. `None` if the ACLs are not known.
    pub(in crate::commands) fn writers(&self, topics: &[TopicName]) -> Option<BTreeSet<&str>> {
        self.sections.contains(&Section::Rules).then(|| writers(&self.manifest.rules, topics))
    }

    /// The ACLs, members of roles and quotas that only one side has.
    pub(in crate::commands) async fn differences(
        &self,
        server: &Server,
    ) -> Result<Vec<String>, Failure> {
        let present = gateway::manifest(server, &self.sections).await?;
        let steps = plan::steps(&present, &self.manifest, true, false).unwrap_or_default();
        let steps = steps.into_iter().filter(|step| self.sections.contains(&step.section()));
        let told = steps.map(|step| match step {
            Step::AddRule(rule) => format!("only at the source: {rule}"),
            Step::RemoveRule(rule) => format!("only here: {rule}"),
            other => format!("to be equal, this cluster would {other}"),
        });
        Ok(told.collect())
    }

    /// With `removes`, the ACLs, roles and quotas that the source lacks are removed.
    pub(in crate::commands) async fn copy_to(
        &self,
        server: &Server,
        removes: bool,
    ) -> Result<(), Failure> {
        let mut sections = self.sections.clone();
        sections.retain(|section| removes || self.manifest.has(*section));
        let present = gateway::manifest(server, &sections).await?;
        let mut steps = plan::steps(&present, &self.manifest, removes, false).unwrap_or_default();
        steps.retain(|step| sections.contains(&step.section()));
        take(server, &present, steps).await
    }

    /// Makes the changes of ACLs and roles that the source has made since it had the `known` ones.
    pub(in crate::commands) async fn copy_changes_to(
        &self,
        server: &Server,
        known: &BTreeSet<u64>,
    ) -> Result<(), Failure> {
        let hashes = self.hashes(known);
        if hashes == *known {
            return Ok(());
        }
        let is_recorded = self.refusal.is_none() && hashes.len() <= RULES_MAX;
        let present = gateway::manifest(server, &self.sections).await?;
        let mut steps = plan::steps(&present, &self.manifest, true, false).unwrap_or_default();
        steps.retain(|step| self.sections.contains(&step.section()));
        take(server, &present, changes::among(steps, known, is_recorded)).await
    }

    /// What is known of the source's ACLs and roles after this look.
    pub(in crate::commands) fn hashes(&self, known: &BTreeSet<u64>) -> BTreeSet<u64> {
        changes::hashes(&self.manifest, &self.sections, known)
    }
}

/// Admins and the caller's own rights always stay, because the source's users may have no password here.
async fn take(server: &Server, present: &Manifest, mut steps: Vec<Step>) -> Result<(), Failure> {
    if steps.is_empty() {
        return Ok(());
    }
    let me = server.answer(server.security().who_am_i(WhoAmIRequest {}).await)?;
    let roles = me.roles.iter().map(|role| format!("{ROLE}{role}"));
    let mine: Vec<_> = roles.chain(me.groups).chain([me.principal]).collect();
    steps.retain(|step| match step {
        Step::RemoveRule(rule) => !mine.contains(&rule.principal),
        Step::RemoveMember(it) => !mine.contains(&it.member) && it.role != ADMIN_ROLE,
        _ => true,
    });
    let check::Verdict { refused, forbidden, .. } =
        check::plan(server, present, &mut steps, false).await?;
    if let Some((step, failure)) = forbidden.into_iter().next().or(refused) {
        return Err(Failure::Incomplete(format!("{step}: {failure}")));
    }
    for step in &steps {
        steps::take(server, step, false)
            .await
            .map_err(|cause| Failure::Incomplete(format!("{step}: {cause}")))?;
        tracing::info!(%step, "copied from the source");
    }
    Ok(())
}

/// An ACL that denies only some hosts, or a role, may leave the principal a way in, so it is still named.
fn writers<'a>(rules: &'a BTreeSet<Rule>, topics: &[TopicName]) -> BTreeSet<&'a str> {
    let mut found = BTreeSet::new();
    for topic in topics.iter().map(TopicName::as_str) {
        let applies = |it: &&Rule| {
            let is_named = match it.pattern {
                Pattern::Literal => it.name == WILDCARD || it.name == topic,
                Pattern::Prefix => topic.starts_with(&it.name),
            };
            is_named
                && it.resource == ResourceType::Topic
                && matches!(it.operation, Operation::Write | Operation::All)
        };
        let (allowing, denying): (Vec<_>, Vec<_>) =
            rules.iter().filter(applies).partition(|it| it.permission == Permission::Allow);
        let is_denied = |who: &str| {
            denying.iter().any(|it| it.host.is_any() && [who, EVERYONE].contains(&&*it.principal))
        };
        found.extend(allowing.iter().map(|it| it.principal.as_str()).filter(|it| !is_denied(it)));
    }
    found
}
