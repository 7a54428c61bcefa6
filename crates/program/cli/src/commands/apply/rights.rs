//! The permissions that steps need, and a dry run of the steps that change permissions.
//!
//! The cluster has no call that only validates an ACL or a role member. So the controller's own
//! decisions run here, on a copy of its security metadata.

use std::net::IpAddr;
use std::sync::Arc;

use thalweg_metadata_core::access::{Mode, Requester, SecurityChange, SecurityFact};
use thalweg_metadata_core::{Image, Policy, Record, SCHEMAS_TOPIC};
use thalweg_proto::security::v1 as security;
use thalweg_types::access::Operation::{Alter, AlterConfigs, Create, Delete};
use thalweg_types::access::Right;
use thalweg_types::{Identity, ScramCredential, ScramMechanism, TopicName};

use super::arguments::Section;
use super::gateway;
use super::plan::Step;
use crate::client::{Failure, Server};
use crate::commands::config::arguments::Resource;

pub(super) struct Rehearsal {
    image: Image,
    caller: Requester,
    address: Option<IpAddr>,
}

impl Step {
    /// The permission that the step's call needs.
    pub(super) fn right(&self) -> Right<'_> {
        match self {
            Self::CreateTopic(name, _) => Create.on_topic(name.as_str()),
            Self::AddPartitions { topic, .. } => Alter.on_topic(topic.as_str()),
            Self::DeleteTopic(name) => Delete.on_topic(name.as_str()),
            Self::AlterConfigs(Resource::Topic(name), _) => AlterConfigs.on_topic(name.as_str()),
            Self::AlterConfigs(Resource::Group(name), _) => AlterConfigs.on_group(name),
            Self::AlterConfigs(Resource::AllBrokers | Resource::Broker(_), _)
            | Self::AlterQuota(_) => AlterConfigs.on_cluster(),
            Self::AlterLevel(level) => {
                let topic =
                    ["-value", "-key"].into_iter().find_map(|end| level.key.strip_suffix(end));
                let topic = topic.filter(|topic| TopicName::new(topic).is_ok());
                AlterConfigs.on_topic(topic.unwrap_or(SCHEMAS_TOPIC))
            }
            Self::AddRule(_) | Self::RemoveRule(_) | Self::AddMember(_) | Self::RemoveMember(_) => {
                Alter.on_cluster()
            }
        }
    }

    pub(super) fn changes_rights(&self) -> bool {
        matches!(self.section(), Section::Rules | Section::Roles)
    }
}

impl Rehearsal {
    /// This needs Describe on the cluster, which the caller already needed to read ACLs or roles.
    pub(super) async fn of(server: &Server) -> Result<Self, Failure> {
        let mut client = server.security();
        let me = server.answer(client.who_am_i(security::WhoAmIRequest {}).await)?;
        let users = server.answer(client.list_users(security::ListUsersRequest {}).await)?.users;
        let authorization =
            client.describe_authorization(security::DescribeAuthorizationRequest {});
        let authorization = server.answer(authorization.await)?;
        let present = gateway::manifest(server, &[Section::Roles, Section::Rules]).await?;

        let is_on = authorization.mode() == security::Mode::On;
        let mut facts = vec![
            SecurityFact::ModeSet(if is_on { Mode::On } else { Mode::Off }),
            SecurityFact::UnnamedOpenSet(authorization.allow_everyone_if_no_acl_found),
        ];
        facts.extend(present.rules.into_iter().map(SecurityFact::RuleAdded));
        facts.extend(present.members.into_iter().map(SecurityFact::MemberAdded));
        // It matters only that a user has a password.
        let (salt, stored_key, server_key) = Default::default();
        let credential = Arc::new(ScramCredential { salt, iterations: 0, stored_key, server_key });
        facts.extend(users.into_iter().map(|user| SecurityFact::CredentialSet {
            user: user.name,
            mechanism: ScramMechanism::Sha512,
            credential: Arc::clone(&credential),
        }));
        let records = Vec::from_iter(facts.into_iter().map(Record::Security));

        let groups = me.groups.iter().map(|group| group.as_str().into()).collect();
        let caller = Requester {
            identity: Identity { groups, ..Identity::named(&me.principal) },
            is_passwordless: matches!(me.proof.as_str(), "certificate" | "token"),
        };
        Ok(Self { image: Image::default().with(&records), caller, address: me.host.parse().ok() })
    }

    /// Moves to the end of the plan the removals that would stop the caller from managing permissions.
    ///
    /// # Errors
    /// The first step that would be refused.
    pub(super) fn run(mut self, plan: &mut Vec<Step>) -> Result<(), Box<(Step, Failure)>> {
        let (mut early, mut last) = (Vec::new(), Vec::new());
        for step in plan.iter() {
            let next = self.after(step)?;
            let is_removal = matches!(step, Step::RemoveRule(_) | Step::RemoveMember(_));
            if is_removal && self.power(&next) < self.power(&self.image) {
                last.push(step.clone());
            } else {
                self.image = next;
                early.push(step.clone());
            }
        }
        for step in &last {
            self.image = self.after(step)?;
        }
        *plan = [early, last].concat();
        Ok(())
    }

    fn after(&self, step: &Step) -> Result<Image, Box<(Step, Failure)>> {
        let refused = |reason| Box::new((step.clone(), Failure::Incomplete(reason)));
        let right = step.right();
        let may_create =
            matches!(step, Step::CreateTopic(..)) && self.allows(&self.image, Create.on_cluster());
        if !may_create && !self.allows(&self.image, right) {
            let principal = &self.caller.identity.principal;
            return Err(refused(format!("after the steps before it, {principal} may not {right}")));
        }
        let change = match step {
            Step::AddRule(rule) => SecurityChange::AddRule(rule.clone()),
            Step::RemoveRule(rule) => SecurityChange::RemoveRules(rule.into()),
            Step::AddMember(it) => SecurityChange::AddMember(it.clone()),
            Step::RemoveMember(it) => SecurityChange::RemoveMember(it.clone()),
            _ => return Ok(self.image.clone()),
        };
        let decision =
            self.image.decide_alter_security(&self.caller, &[change], &Policy::default());
        match decision.response.into_iter().find_map(Result::err) {
            Some(error) => Err(refused(error.to_string())),
            None => Ok(self.image.with(&decision.records)),
        }
    }

    fn allows(&self, image: &Image, right: Right<'_>) -> bool {
        let access = image.access();
        access.mode() != Mode::On
            || access.decide(&self.caller.identity, self.address, right).is_allowed()
    }

    /// Whether the caller may change ACLs, and whether the caller is an admin.
    fn power(&self, image: &Image) -> (bool, bool) {
        (self.allows(image, Alter.on_cluster()), image.access().is_admin(&self.caller.identity))
    }
}
