//! The arguments that name permissions: the principal, the operations and the resources.

use std::str::FromStr;

use clap::Args;
use thalweg_notation::rights::{is_used, principal};
use thalweg_types::TopicName;
use thalweg_types::access::{CLUSTER_RESOURCE_NAME, Operation, ResourceType, Right};

#[derive(Debug, Args)]
pub(crate) struct Rights {
    /// A user's name, User:NAME, Group:NAME or Role:NAME. '*' is everyone.
    #[arg(value_parser = principal)]
    pub(crate) principal: String,
    /// Separated by commas: read, write, create, delete, alter, describe, describe-configs,
    /// alter-configs or all. produce is write on topics and transactional ids; consume is read on
    /// topics and groups.
    #[arg(required = true, num_args = 1, action = clap::ArgAction::Set, value_delimiter = ',')]
    operations: Vec<Verb>,
    #[command(flatten)]
    resources: Resources,
}

#[derive(Debug, Args)]
pub(crate) struct Resources {
    /// A topic, or '*' for all; may be repeated, like the other resources.
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,
    /// A consumer group.
    #[arg(long, value_name = "NAME")]
    group: Vec<String>,
    /// A transactional id.
    #[arg(long, value_name = "NAME")]
    transactional_id: Vec<String>,
    /// The cluster: its nodes, configs, users and rules.
    #[arg(long)]
    cluster: bool,
    // Kafka's tools can add rules for these two, so they must be removable. No call needs them.
    #[arg(long, value_name = "NAME", hide = true)]
    delegation_token: Vec<String>,
    #[arg(long, value_name = "NAME", hide = true)]
    on_user: Vec<String>,
}

/// An operation, or the operations of a kind of client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verb {
    Produce,
    Consume,
    Plain(Operation),
}

impl Rights {
    /// Each operation on each resource that has it. Fails if an operation or a resource is left over, as its ACL would do nothing.
    pub(crate) fn checked(&self) -> Result<Vec<Right<'_>>, String> {
        let rights = self.all(is_used)?;
        let resources = self.resources.named();
        for verb in &self.operations {
            let fits = |(resource, _): &(ResourceType, &str)| {
                verb.on(*resource).is_some_and(|operation| is_used(operation, *resource))
            };
            if !resources.iter().any(fits) {
                return Err(format!("{} applies to none of these resources", verb.name()));
            }
        }
        for (resource, name) in resources {
            if !rights.iter().any(|right| right.resource == resource) {
                return Err(format!("none of these operations applies to a {resource}"));
            }
            if resource == ResourceType::Topic {
                check_topic(name)?;
            }
        }
        Ok(rights)
    }

    /// Also the pairs that no call needs, which other tools may have added.
    pub(crate) fn unchecked(&self) -> Result<Vec<Right<'_>>, String> {
        self.all(|_, _| true)
    }

    fn all(&self, keep: fn(Operation, ResourceType) -> bool) -> Result<Vec<Right<'_>>, String> {
        let resources = self.resources.named();
        if resources.is_empty() {
            return Err("name a resource: --topic, --group, --transactional-id or --cluster".into());
        }
        let mut rights = Vec::new();
        for (resource, name) in resources {
            for operation in self.operations.iter().filter_map(|verb| verb.on(resource)) {
                let right = Right { operation, resource, name };
                if keep(operation, resource) && !rights.contains(&right) {
                    rights.push(right);
                }
            }
        }
        Ok(rights)
    }
}

impl Resources {
    pub(crate) fn named(&self) -> Vec<(ResourceType, &str)> {
        let lists = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
            (ResourceType::DelegationToken, &self.delegation_token),
            (ResourceType::User, &self.on_user),
        ];
        let named = lists
            .into_iter()
            .flat_map(|(resource, names)| names.iter().map(move |name| (resource, name.as_str())));
        named
            .chain(self.cluster.then_some((ResourceType::Cluster, CLUSTER_RESOURCE_NAME)))
            .collect()
    }
}

impl Verb {
    pub(crate) fn on(self, resource: ResourceType) -> Option<Operation> {
        use ResourceType::{Group, Topic, TransactionalId};
        match (self, resource) {
            (Self::Produce, Topic | TransactionalId) => Some(Operation::Write),
            (Self::Consume, Topic | Group) => Some(Operation::Read),
            (Self::Produce | Self::Consume, _) => None,
            (Self::Plain(operation), _) => Some(operation),
        }
    }

    fn name(self) -> String {
        match self {
            Self::Produce => "produce".to_owned(),
            Self::Consume => "consume".to_owned(),
            Self::Plain(operation) => operation.to_string(),
        }
    }
}

impl FromStr for Verb {
    type Err = &'static str;

    /// `describe-configs`, `DescribeConfigs` and `DESCRIBE_CONFIGS` are the same.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let word = text.trim().replace(['-', '_'], "");
        let mut all =
            Operation::ALL.map(Self::Plain).into_iter().chain([Self::Produce, Self::Consume]);
        all.find(|verb| verb.name().eq_ignore_ascii_case(&word)).ok_or(
            "expected produce, consume, read, write, create, delete, alter, describe, \
             describe-configs, alter-configs or all",
        )
    }
}

fn check_topic(name: &str) -> Result<(), String> {
    match (name.strip_suffix('*'), TopicName::new(name)) {
        (Some(""), _) | (None, Ok(_)) => Ok(()),
        (Some(start), _) => Err(format!("'*' works only alone; use --topic {start} --prefix")),
        (None, Err(rule)) => Err(format!("topic {name:?}: {rule}")),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct PermissionRow {
        #[command(flatten)]
        rights: Rights,
    }

    fn rights(line: &str) -> Result<String, String> {
        let line = PermissionRow::try_parse_from(format!("acl alice {line}").split(' '));
        let line = line.map_err(|error| error.to_string())?;
        let rights: Vec<_> = line.rights.checked()?.iter().map(ToString::to_string).collect();
        Ok(rights.join(", ").replace('"', ""))
    }

    #[test]
    fn each_operation_goes_to_the_resources_that_have_it() {
        for (line, meant) in [
            ("produce --topic a --topic b", "Write on topic a, Write on topic b"),
            ("consume,read --topic * --group g", "Read on topic *, Read on group g"),
            (
                "produce,consume --topic t --group g --transactional-id x",
                "Write on topic t, Read on topic t, Read on group g, Write on transactional id x",
            ),
            ("ALTER_CONFIGS --cluster", "AlterConfigs on the cluster"),
            ("describe-configs --group=-g", "DescribeConfigs on group -g"),
        ] {
            assert_eq!(rights(line).as_deref(), Ok(meant));
        }
    }

    #[test]
    fn a_rule_that_would_do_nothing_is_refused() {
        for (line, advice) in [
            ("read", "name a resource"),
            ("publish --topic t", "expected produce"),
            ("write --group g", "Write applies to none"),
            ("produce --topic t --group g", "applies to a group"),
            ("read --topic shop.*", "--topic shop. --prefix"),
            ("read --topic a,b", "not ','"),
        ] {
            let error = rights(line).unwrap_err();
            assert!(error.contains(advice), "{line}: {error}");
        }
    }
}
