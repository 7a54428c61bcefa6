//! Selects ACLs to list or to remove: Kafka's ACL binding filter.

use thalweg_types::access::{Operation, ResourceType};

use super::{Host, Pattern, Permission, Rule, WILDCARD};

/// A field that is `None` matches every ACL. The others must equal the ACL's field: `Read` does not select an ACL for `All`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RuleFilter {
    pub resource: Option<ResourceType>,
    pub pattern: PatternFilter,
    pub name: Option<String>,
    pub principal: Option<String>,
    /// In any spelling.
    pub host: Option<Host>,
    pub operation: Option<Operation>,
    pub permission: Option<Permission>,
}

/// How a filter's name is compared.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PatternFilter {
    /// ACLs with this name, as a literal or as a prefix.
    #[default]
    Any,
    /// ACLs that apply to a resource of this name.
    Match,
    Is(Pattern),
}

impl RuleFilter {
    pub fn matches(&self, rule: &Rule) -> bool {
        self.resource.is_none_or(|resource| resource == rule.resource)
            && self.operation.is_none_or(|operation| operation == rule.operation)
            && self.permission.is_none_or(|permission| permission == rule.permission)
            && self.principal.as_ref().is_none_or(|principal| *principal == rule.principal)
            && self.host.as_ref().is_none_or(|host| host.is_same(&rule.host))
            && self.matches_name(rule)
    }

    fn matches_name(&self, rule: &Rule) -> bool {
        match (self.pattern, &self.name, rule.pattern) {
            (PatternFilter::Is(pattern), _, own) if pattern != own => false,
            (_, None, _) => true,
            (PatternFilter::Match, Some(name), Pattern::Prefix) => name.starts_with(&rule.name),
            (PatternFilter::Match, Some(_), Pattern::Literal) if rule.name == WILDCARD => true,
            (_, Some(name), _) => *name == rule.name,
        }
    }
}

impl From<&Rule> for RuleFilter {
    fn from(rule: &Rule) -> Self {
        Self {
            resource: Some(rule.resource),
            pattern: PatternFilter::Is(rule.pattern),
            name: Some(rule.name.clone()),
            principal: Some(rule.principal.clone()),
            host: Some(rule.host.clone()),
            operation: Some(rule.operation),
            permission: Some(rule.permission),
        }
    }
}

impl PatternFilter {
    /// From Kafka's number.
    pub fn from_code(code: i8) -> Option<Self> {
        let mut wide = [Self::Any, Self::Match].into_iter();
        wide.find(|filter| filter.code() == code).or_else(|| Pattern::from_code(code).map(Self::Is))
    }

    pub const fn code(self) -> i8 {
        match self {
            Self::Any => 1,
            Self::Match => 2,
            Self::Is(pattern) => pattern.code(),
        }
    }
}
