//! The members of objects and the items of arrays.

use std::collections::BTreeSet;

use super::{Case, Check, Fault, ModelNode, Placed, Proof};
use crate::json_schema::model::{ANYTHING, Id, NOTHING, Test};
use crate::json_schema::value::weight;
use crate::json_schema::{Step, show};
use crate::limits::Exhausted;

/// Which of the two sides declares a schema for a member or an item.
#[derive(Clone, Copy)]
enum Declared {
    Both,
    Reader,
    Writer,
    Neither,
}

impl<'a> Check<'a> {
    pub(super) fn required(&mut self, case: &Case<'a>, names: &'a [String]) -> Proof {
        self.all(names, |it, name| {
            it.meter.spend(weight(name) * case.rules.len().div_ceil(4))?;
            let has = |it: &Test| matches!(it, Test::Required(known) if known.binary_search(name).is_ok());
            Ok(case.tests().any(has)
                || it.at(Step::Member(name), |it| {
                    Ok(it.fault(|reader, writer| Fault {
                        rule: "REQUIRED_ATTRIBUTE_ADDED",
                        fault: format!("{reader} requires the property, and {writer} does not"),
                        reader_cure: "take it out of required, since a default does not make a missing property valid".to_owned(),
                        writer_cure: "keep it in required".to_owned(),
                    }))
                })?)
        })
    }

    pub(super) fn dependent(
        &mut self,
        case: &Case<'a>,
        reader: Placed<'a>,
        name: &'a str,
    ) -> Proof {
        let known = case.like(reader.rule).filter(|it| it.rule.test == reader.rule.test);
        let present = self.extend(case, &known.map(|it| it.child(0)).collect::<Vec<_>>())?;
        Ok(self.attempt(|it| Ok(it.lacks(case, name)? || it.fits(&present, reader.child(0))?))?
            || self.changed(case, reader.rule))
    }

    /// Whether no object of `case` has this member.
    pub(super) fn lacks(&mut self, case: &Case<'a>, name: &str) -> Proof {
        let writers = self.member(case, name)?;
        self.claim(writers, (0, NOTHING))
    }

    pub(super) fn members(&mut self, case: &Case<'a>, reader: Placed<'a>) -> Proof {
        let writers: Vec<_> = case.like(reader.rule).collect();
        self.meter.spend(writers.iter().chain([&reader]).map(|it| it.rule.weight / 2).sum())?;
        let written: BTreeSet<_> = writers.iter().flat_map(|it| it.rule.names()).collect();
        let removed = written.iter().copied().filter(|it| reader.rule.named(it).is_none());
        let named = self.all(reader.rule.names().iter().chain(removed), |it, name| {
            it.at(Step::Member(name), |it| it.named(case, reader, name, written.contains(name)))
        })?;
        if !named && self.is_done() {
            return Ok(false);
        }
        let patterns = reader.rule.patterns().map(|(pattern, child)| (Some(pattern), child));
        let others = self.all(
            patterns.chain(reader.rule.rest().map(|it| (None, it))),
            |it, (pattern, child)| {
                // One of the writer's rules is enough. The first is the one that is explained.
                let prove = |it: &mut Self, writer| it.unnamed(writer, reader, pattern, child);
                Ok(it.any(writers.iter().skip(1), |it, writer| prove(it, Some(*writer)))?
                    || it.at(Step::Member("*"), |it| prove(it, writers.first().copied()))?)
            },
        )?;
        Ok(named && others)
    }

    fn named(&mut self, case: &Case<'a>, reader: Placed<'a>, name: &str, written: bool) -> Proof {
        let (writers, own) = (self.member(case, name)?, reader.rule.named(name));
        let (mut covered, mut needed) = (own.is_some(), Vec::from_iter(own.map(|it| (None, it))));
        for (pattern, child) in reader.rule.patterns() {
            let matches = self.meter.matches(pattern, name)?;
            covered |= matches == Some(true);
            needed.extend((matches != Some(false)).then_some((Some(pattern), child)));
        }
        needed.extend(reader.rule.rest().filter(|_| !covered).map(|it| (None, it)));
        let declared = Declared::by(own.is_some(), written);
        self.all(needed, |it, (pattern, child)| {
            // If a pattern that cannot be run matches, it also matches for the writer.
            let twins =
                case.rules.iter().filter_map(|it| Some((it.side, it.rule.patterned(pattern?)?)));
            it.part(
                writers.iter().copied().chain(twins).collect(),
                (reader.side, child),
                declared,
                false,
            )
        })
    }

    /// The nodes that a member with this name is certainly valid for.
    fn member(&mut self, case: &Case<'a>, name: &str) -> Result<Vec<ModelNode>, Exhausted> {
        let mut nodes = Vec::new();
        self.meter.spend(weight(name) * case.rules.len().div_ceil(4))?;
        for Placed { side, rule } in
            case.rules.iter().filter(|it| matches!(it.rule.test, Test::Members { .. }))
        {
            let mut covered = rule.named(name).is_some();
            nodes.extend(rule.named(name).map(|it| (*side, it)));
            for (pattern, child) in rule.patterns() {
                let matches = self.meter.matches(pattern, name)?;
                covered |= matches != Some(false);
                nodes.extend((matches == Some(true)).then_some((*side, child)));
            }
            nodes.extend(rule.rest().filter(|_| !covered).map(|it| (*side, it)));
        }
        Ok(nodes)
    }

    /// Proves `child` for the members that no side names, and that match the reader's `pattern`, or else none of its patterns.
    fn unnamed(
        &mut self,
        writer: Option<Placed<'a>>,
        reader: Placed<'a>,
        pattern: Option<&str>,
        child: Id,
    ) -> Proof {
        let child = (reader.side, child);
        let declared = Declared::by(pattern.is_some(), false);
        let Some(Placed { side, rule }) = writer else {
            return self.part(Vec::new(), child, declared, false);
        };
        if let Some(twin) = pattern.and_then(|it| rule.patterned(it)) {
            return self.claim(vec![(side, twin)], child);
        }
        let patterned = self.all(rule.patterns(), |it, (other, written)| {
            it.meter.spend(weight(other) + pattern.map_or(0, weight))?;
            let apart = match pattern {
                Some(pattern) => are_apart(pattern, other),
                None => reader.rule.patterned(other).is_some(),
            };
            Ok(apart
                || it.part(
                    vec![(side, written)],
                    child,
                    Declared::by(pattern.is_some(), true),
                    false,
                )?)
        })?;
        let rest = Vec::from_iter(rule.rest().map(|it| (side, it)));
        Ok(patterned && self.part(rest, child, declared, false)?)
    }

    pub(super) fn items(&mut self, case: &Case<'a>, reader: Placed<'a>) -> Proof {
        let first = |it: Placed<'_>| it.rule.children.len() - usize::from(it.rule.rest().is_some());
        let writers: Vec<_> = case.like(reader.rule).collect();
        let written = writers.iter().copied().map(first).max().unwrap_or(0);
        // The position after all that have a schema of their own stands for the rest.
        let rest = written.max(first(reader));
        self.all((0..=rest).take(case.items_max().unwrap_or(usize::MAX)), |it, at| {
            let Some(child) = reader.rule.item(at) else { return Ok(true) };
            it.meter.spend(writers.len())?;
            let nodes =
                writers.iter().filter_map(|it| Some((it.side, it.rule.item(at)?))).collect();
            let declared = Declared::by(at < first(reader), at < written);
            let step = if at == rest { Step::Items } else { Step::Item(at) };
            it.at(step, |it| it.part(nodes, (reader.side, child), declared, true))
        })
    }

    /// Proves a claim about a member or an item. If one side allows any value or none, that is reported as the fault.
    fn part(
        &mut self,
        writers: Vec<ModelNode>,
        reader: ModelNode,
        declared: Declared,
        item: bool,
    ) -> Proof {
        let (open, closed) = (writers.iter().all(|it| it.1 == ANYTHING), reader.1 == NOTHING);
        match declared {
            Declared::Both => return self.claim(writers, reader),
            Declared::Neither if !open && !closed => return self.claim(writers, reader),
            _ => {}
        }
        Ok(self.attempt(|it| it.claim(writers, reader))?
            || self.fault(|reader, writer| declared.fault(open, closed, item, reader, writer)))
    }
}

impl Declared {
    fn by(reader: bool, writer: bool) -> Self {
        match (reader, writer) {
            (true, true) => Self::Both,
            (true, false) => Self::Reader,
            (false, true) => Self::Writer,
            (false, false) => Self::Neither,
        }
    }

    /// `open`: the writer allows any value here. `closed`: the reader allows none.
    fn fault(self, open: bool, closed: bool, item: bool, reader: &str, writer: &str) -> Fault {
        let (part, parts) = if item { ("item", "items") } else { ("property", "properties") };
        let keep = format!("keep the {part} as it is in the old schema");
        let (rules, fault, reader_cure, writer_cure) = match self {
            Self::Reader if open => (
                ["PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", "ITEM_ADDED_TO_OPEN_CONTENT_MODEL"],
                format!(
                    "{reader} restricts the {part}, and {writer} allows any value there, because it is open to other {parts}"
                ),
                format!(
                    "give the {part} the schema {{}}, or set the subject's level to FORWARD, or start a new subject whose first schema has {} false",
                    show(if item { "additionalItems" } else { "additionalProperties" })
                ),
                keep,
            ),
            Self::Reader => (
                [
                    "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                    "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                ],
                format!(
                    "{reader} allows less for the {part} than {writer} allows for other {parts}"
                ),
                format!("let the {part} take all that the old schema allows for other {parts}"),
                keep,
            ),
            Self::Writer if closed => (
                [
                    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                    "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                ],
                format!("{writer} has the {part}, and {reader} allows no {parts} but its own"),
                keep,
                format!("leave the {part} out, or set the subject's level to BACKWARD"),
            ),
            Self::Writer => (
                [
                    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                    "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                ],
                format!(
                    "{writer} allows more for the {part} than {reader} allows for other {parts}"
                ),
                keep,
                format!("let the {part} take only what the old schema allows for other {parts}"),
            ),
            Self::Both | Self::Neither => (
                if closed {
                    ["ADDITIONAL_PROPERTIES_REMOVED", "ADDITIONAL_ITEMS_REMOVED"]
                } else {
                    ["ADDITIONAL_PROPERTIES_NARROWED", "ADDITIONAL_ITEMS_NARROWED"]
                },
                format!("{writer} allows other {parts} that {reader} does not"),
                format!("allow other {parts} as the old schema does"),
                format!("restrict other {parts} as the old schema does"),
            ),
        };
        Fault { rule: rules[usize::from(item)], fault, reader_cure, writer_cure }
    }
}

/// Whether no name matches both patterns, because they demand different beginnings.
fn are_apart(a: &str, b: &str) -> bool {
    fn beginning(pattern: &str) -> &str {
        let rest = pattern.strip_prefix('^').filter(|it| !it.contains('|')).unwrap_or_default();
        let literal = |it: char| it.is_ascii_alphanumeric() || it == '_' || it == '-';
        let end = rest.find(|it| !literal(it)).unwrap_or(rest.len());
        let optional = rest[end..].starts_with(['?', '*', '{', '+']);
        &rest[..end.saturating_sub(usize::from(optional))]
    }
    let (a, b) = (beginning(a), beginning(b));
    !a.starts_with(b) && !b.starts_with(a)
}
