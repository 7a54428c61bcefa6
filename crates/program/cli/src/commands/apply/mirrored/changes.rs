//! Tells what a mirror's source has changed in its ACLs and roles from what was set here.
//!
//! The cluster stores a hash of each ACL and member that the source had at the last look, so the hashes must never change. A hash's
//! lowest bit is that of its section. That bit alone says that the section was looked at, because an empty one has no other entry.

use std::collections::BTreeSet;

use thalweg_metadata_core::access::{ADMIN_ROLE, Membership, Permission, Rule};
use thalweg_types::access::{Operation, ResourceType};

use crate::commands::apply::Manifest;
use crate::commands::apply::arguments::Section;
use crate::commands::apply::plan::Step;

const RULES: u64 = 0;
const MEMBERS: u64 = 1;

/// The hashes of `source`. A section that was not read keeps its `known` ones.
pub(super) fn hashes(
    source: &Manifest,
    sections: &[Section],
    known: &BTreeSet<u64>,
) -> BTreeSet<u64> {
    let mut all = known.clone();
    if sections.contains(&Section::Rules) {
        all.retain(|hash| hash & 1 != RULES);
        all.extend(source.rules.iter().map(of_rule).chain([RULES]));
    }
    if sections.contains(&Section::Roles) {
        all.retain(|hash| hash & 1 != MEMBERS);
        all.extend(source.members.iter().map(of_member).chain([MEMBERS]));
    }
    all
}

/// Of the steps that would make both sides equal, keeps those that the source has taken since it had the `known` hashes.
///
/// Operators remove Write at the source to move the producers here. So no step does that, and Write remains of All.
///
/// A right is granted only if this look `is_recorded`, because its later removal would not follow otherwise.
pub(super) fn among(steps: Vec<Step>, known: &BTreeSet<u64>, is_recorded: bool) -> Vec<Step> {
    let is_new = |hash: u64| known.contains(&(hash & 1)) && !known.contains(&hash);
    let mut kept = Vec::new();
    for step in steps {
        let is_the_sources = match &step {
            Step::AddRule(rule) => {
                is_new(of_rule(rule)) && (is_recorded || rule.permission == Permission::Deny)
            }
            Step::RemoveRule(rule) => known.contains(&of_rule(rule)),
            // Only an admin may add one, and that refusal would hold up the other steps.
            Step::AddMember(it) => is_recorded && is_new(of_member(it)) && it.role != ADMIN_ROLE,
            Step::RemoveMember(it) => known.contains(&of_member(it)),
            _ => false,
        };
        if !is_the_sources {
            continue;
        }
        let (remaining, is_left_out) = (remaining_write(&step), only_stops_writing(&step));
        if is_left_out || remaining.is_some() {
            tracing::warn!(
                at_source = %step,
                "Write stays allowed here for the move; remove it by hand if it is revoked for good"
            );
        }
        kept.extend(remaining.map(Step::AddRule));
        kept.extend((!is_left_out).then_some(step));
    }
    kept
}

fn only_stops_writing(step: &Step) -> bool {
    let Step::RemoveRule(rule) = step else { return false };
    rule.permission == Permission::Allow
        && matches!(rule.operation, Operation::Write | Operation::IdempotentWrite)
}

fn remaining_write(step: &Step) -> Option<Rule> {
    let Step::RemoveRule(rule) = step else { return None };
    let is_written = matches!(rule.resource, ResourceType::Topic | ResourceType::TransactionalId);
    (is_written && rule.operation == Operation::All && rule.permission == Permission::Allow)
        .then(|| Rule { operation: Operation::Write, ..rule.clone() })
}

fn of_rule(rule: &Rule) -> u64 {
    let Rule { resource, pattern, name, principal, host, operation, permission } = rule;
    let codes = [resource.code(), pattern.code(), operation.code(), permission.code()];
    let codes = codes.map(i8::cast_unsigned);
    hash(RULES, &[&codes[..], name.as_bytes(), principal.as_bytes(), host.as_str().as_bytes()])
}

fn of_member(Membership { member, role }: &Membership) -> u64 {
    hash(MEMBERS, &[member.as_bytes(), role.as_bytes()])
}

/// FNV-1a, and the section's bit. No text has the byte that ends each field.
fn hash(section: u64, fields: &[&[u8]]) -> u64 {
    let bytes = fields.iter().flat_map(|field| field.iter().copied().chain([0xff]));
    let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    (bytes.fold(0xcbf2_9ce4_8422_2325, mix) << 1) | section
}

#[cfg(test)]
mod tests {
    use thalweg_metadata_core::access::Pattern;
    use thalweg_types::access::Operation::{All, Read, Write};

    use super::*;
    use crate::commands::apply::plan;

    const BOTH: [Section; 2] = [Section::Rules, Section::Roles];

    fn allow(user: &str, operation: Operation) -> Rule {
        Rule {
            resource: ResourceType::Topic,
            pattern: Pattern::Literal,
            name: "orders".to_owned(),
            principal: format!("User:{user}"),
            host: "*".parse().unwrap(),
            operation,
            permission: Permission::Allow,
        }
    }

    fn deny(user: &str, operation: Operation) -> Rule {
        Rule { permission: Permission::Deny, ..allow(user, operation) }
    }

    fn staff(user: &str) -> Membership {
        Membership { member: format!("User:{user}"), role: "staff".to_owned() }
    }

    fn side(rules: &[Rule], members: &[Membership]) -> Manifest {
        let (rules, members) = (rules.iter().cloned().collect(), members.iter().cloned().collect());
        Manifest { rules, members, ..Manifest::default() }
    }

    /// What happens `here` when the source has gone from `before` to `now`.
    fn followed(before: Option<&Manifest>, now: &Manifest, here: &Manifest) -> Vec<Step> {
        let known = before.map(|it| hashes(it, &BOTH, &BTreeSet::new())).unwrap_or_default();
        among(plan::steps(here, now, true, false).unwrap(), &known, true)
    }

    #[test]
    fn what_the_source_has_changed_follows_and_what_was_set_here_stays() {
        let before = side(&[allow("gone", Read), allow("removed here", Read)], &[staff("gone")]);
        let now = side(&[allow("new", Read), deny("bad", Read), allow("removed here", Read)], &[]);
        let here = side(&[allow("gone", Read), allow("own", Read)], &[staff("gone"), staff("own")]);
        let expected = [
            Step::AddRule(deny("bad", Read)),
            Step::AddRule(allow("new", Read)),
            Step::RemoveRule(allow("gone", Read)),
            Step::RemoveMember(staff("gone")),
        ];
        assert_eq!(followed(Some(&before), &now, &here), expected);
        assert!(followed(None, &now, &here).is_empty(), "nothing is known before the first look");
        let first = side(&[allow("new", Read)], &[]);
        let nothing = Manifest::default();
        assert_eq!(followed(Some(&nothing), &first, &nothing), [Step::AddRule(allow("new", Read))]);
    }

    #[test]
    fn a_producer_that_is_stopped_at_the_source_may_still_write_here_unless_it_is_denied() {
        let before = side(&[allow("app", Write), allow("wide", All)], &[]);
        let now = side(&[deny("bad", Write)], &[]);
        let expected = [
            Step::AddRule(deny("bad", Write)),
            Step::AddRule(allow("wide", Write)),
            Step::RemoveRule(allow("wide", All)),
        ];
        assert_eq!(followed(Some(&before), &now, &before), expected);
    }

    #[test]
    fn a_look_that_is_not_recorded_only_takes_rights_away() {
        let before = side(&[allow("gone", Read)], &[]);
        let now = side(&[allow("new", Read), deny("bad", Read)], &[staff("new")]);
        let steps = plan::steps(&before, &now, true, false).unwrap();
        assert_eq!(
            among(steps, &hashes(&before, &BOTH, &BTreeSet::new()), false),
            [Step::AddRule(deny("bad", Read)), Step::RemoveRule(allow("gone", Read))]
        );
    }

    #[test]
    fn a_section_that_was_not_read_keeps_its_hashes() {
        let known = hashes(&side(&[allow("a", Read)], &[staff("a")]), &BOTH, &BTreeSet::new());
        let after = hashes(&Manifest::default(), &[Section::Rules], &known);
        assert_eq!(after, BTreeSet::from([RULES, MEMBERS, of_member(&staff("a"))]));
    }

    #[test]
    fn the_hashes_are_those_that_clusters_have_stored() {
        assert_eq!(
            [of_rule(&allow("a", Read)), of_member(&staff("a"))],
            [0x3da1_6e1e_d2ce_c7b6, 0x0c7f_21f1_041e_6c7f]
        );
    }
}
