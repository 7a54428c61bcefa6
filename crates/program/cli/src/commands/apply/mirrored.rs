//! Copies the groups' configs, ACLs, roles and quotas of a mirror's source, by the steps that `apply` takes.

use thalweg_client::Admin;
use thalweg_metadata_core::access::{ADMIN_ROLE, Permission};
use thalweg_proto::security::v1::WhoAmIRequest;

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

    /// With `removes`, the ACLs, roles and quotas that the source lacks are removed. Admins and the caller's own rights always stay,
    /// because the source's users may have no password here.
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
        let check::Verdict { refused, forbidden } =
            check::plan(server, &present, &mut steps).await?;
        if let Some((step, failure)) = forbidden.into_iter().next().or(refused) {
            return Err(Failure::Incomplete(format!("{step}: {failure}")));
        }
        for step in &steps {
            steps::take(server, step)
                .await
                .map_err(|cause| Failure::Incomplete(format!("{step}: {cause}")))?;
            tracing::info!(%step, "copied from the source");
        }
        Ok(())
    }
}
