//! The known facts about a writer's value, and the proof that no such value exists.

use std::collections::BTreeSet;
use std::mem::discriminant;
use std::slice;

use super::{Check, ModelNode, Placed, Proof};
use crate::json_schema::model::{Limit, NOTHING, Rule, Test};
use crate::json_schema::validate::decide;
use crate::json_schema::value::{
    ARRAY, BOOLEAN, Decimal, FRACTION, Kinds, NULL, NUMBER, OBJECT, STRING, Value,
};
use crate::limits::Exhausted;

static CONSTANTS: [Value; 3] = [Value::Null, Value::Bool(false), Value::Bool(true)];

#[derive(Clone, Default)]
pub(super) struct Case<'a> {
    pub(super) kinds: Kinds,
    /// The value is valid for these nodes, and so passes these rules.
    pub(super) nodes: BTreeSet<ModelNode>,
    pub(super) rules: Vec<Placed<'a>>,
    /// The `anyOf`s and `oneOf`s among the rules whose branch is still open.
    pub(super) unions: Vec<Placed<'a>>,
    /// The value is valid for no child of these rules, except the one at the given position.
    pub(super) excluded: Vec<(Placed<'a>, Option<usize>)>,
    /// The position of the branch that was chosen last. The reader's counterpart probably has the same position.
    pub(super) branch: usize,
}

impl<'a> Case<'a> {
    pub(super) fn new(kinds: Kinds) -> Self {
        Self { kinds, ..Self::default() }
    }

    pub(super) fn tests(&self) -> impl Iterator<Item = &'a Test> {
        self.rules.iter().map(|it| &it.rule.test)
    }

    /// The rules with the same sort of test as `rule`.
    pub(super) fn like(&self, rule: &Rule) -> impl Iterator<Item = Placed<'a>> {
        let sort = discriminant(&rule.test);
        self.rules.iter().copied().filter(move |it| discriminant(&it.rule.test) == sort)
    }

    /// A list that holds every possible value.
    pub(super) fn values(&self) -> Option<&'a [Value]> {
        let lists = self.tests().filter_map(|it| match it {
            Test::Values(values) => Some(&values[..]),
            _ => None,
        });
        let constants = (self.kinds & !(NULL | BOOLEAN) == 0).then_some(&CONSTANTS[..]);
        lists.chain(constants).min_by_key(|it| it.len())
    }

    /// The tightest limit on one side.
    pub(super) fn limit(&self, of: Kinds, upper: bool) -> Option<Limit> {
        let count = |it| Limit { of, upper, exclusive: false, value: Decimal::count(it) };
        let limits = self.rules.iter().filter_map(|Placed { rule, .. }| {
            let closed = upper && rule.rest() == Some(NOTHING);
            match &rule.test {
                Test::Limit(limit) if (limit.of, limit.upper) == (of, upper) => Some(limit.clone()),
                Test::Required(names) if of == OBJECT && !upper => Some(count(names.len())),
                Test::Items { first } if of == ARRAY && closed => Some(count(*first)),
                Test::Members { names, patterns } if of == OBJECT && closed => {
                    patterns.is_empty().then(|| count(names.len()))
                }
                _ => None,
            }
        });
        let limits = limits.chain((of != NUMBER && !upper).then(|| count(0)));
        let tightest = limits.reduce(|a, b| if a.is_within(&b) { a } else { b })?;
        Some(if of == NUMBER && self.kinds & FRACTION == 0 {
            tightest.for_integers()
        } else {
            tightest
        })
    }

    pub(super) fn items_max(&self) -> Option<usize> {
        self.limit(ARRAY, true)?.value.floor()?.try_into().ok()
    }

    fn has_no_room(&self, of: Kinds) -> bool {
        let Some(upper) = self.limit(of, true) else { return false };
        self.limit(of, false)
            .is_some_and(|lower| !lower.admits(&upper.value) || !upper.admits(&lower.value))
    }

    fn exclusions(&self) -> impl Iterator<Item = ModelNode> {
        self.excluded.iter().flat_map(|(rule, kept)| {
            rule.children().enumerate().filter(move |it| Some(it.0) != *kept).map(|it| it.1)
        })
    }
}

impl<'a> Check<'a> {
    pub(super) fn copy(&mut self, case: &Case<'a>) -> Result<Case<'a>, Exhausted> {
        self.meter.spend(1 + (case.nodes.len() + case.rules.len()) / 4)?;
        Ok(case.clone())
    }

    /// The case of a value that is also valid for `nodes`.
    pub(super) fn extend(
        &mut self,
        case: &Case<'a>,
        nodes: &[ModelNode],
    ) -> Result<Case<'a>, Exhausted> {
        let (mut case, mut pending) = (self.copy(case)?, nodes.to_vec());
        while let Some(place) = pending.pop() {
            if !case.nodes.insert(place) {
                continue;
            }
            case.kinds &= self.node(place).reach.some;
            for rule in &self.node(place).rules {
                self.meter.spend(1 + rule.in_place().len() / 4)?;
                let placed = Placed { side: place.0, rule };
                match rule.test {
                    Test::All => pending.extend(placed.children()),
                    Test::Unevaluated(_) => pending.push(placed.child(0)),
                    Test::Any | Test::One => case.unions.push(placed),
                    Test::Not => case.excluded.push((placed, None)),
                    _ => {}
                }
                case.rules.push(placed);
            }
        }
        Ok(case)
    }

    /// Finds an enumerated value that the writer might produce and `reader` might reject. Without a reader, any possible value will do.
    pub(super) fn stray(
        &mut self,
        case: &Case<'a>,
        reader: Option<Placed<'a>>,
    ) -> Result<Option<&'a Value>, Exhausted> {
        for value in case.values().unwrap_or_default() {
            self.meter.spend(1)?;
            let gives = |check: &mut Self, side: usize, rules, verdict| {
                Ok(decide(check.models[side], rules, value, &mut check.meter)? == Some(verdict))
            };
            let harmless = value.kind() & case.kinds == 0
                || self.any(reader, |it, by| gives(it, by.side, slice::from_ref(by.rule), true))?
                || self.any(&case.rules, |it, by| {
                    gives(it, by.side, slice::from_ref(by.rule), false)
                })?
                || self
                    .any(case.exclusions(), |it, by| gives(it, by.0, &it.node(by).rules, true))?;
            if !harmless {
                return Ok(Some(value));
            }
        }
        Ok(None)
    }

    /// Whether no value of `case` is valid for `node`.
    pub(super) fn excludes(&mut self, case: &Case<'a>, node: ModelNode) -> Proof {
        let both = self.extend(case, &[node])?;
        self.is_empty(&both)
    }

    pub(super) fn is_empty(&mut self, case: &Case<'a>) -> Proof {
        self.meter.enter()?;
        let empty = self.attempt(|it| Ok(it.contradicts(case)? || it.is_excluded(case)?))?;
        self.meter.leave();
        Ok(empty)
    }

    fn contradicts(&mut self, case: &Case<'a>) -> Proof {
        self.meter.spend(case.rules.len())?;
        if case.values().is_some() && self.stray(case, None)?.is_none() {
            return Ok(true);
        }
        let has_room = |of: &Kinds| case.kinds & of != 0 && !case.has_no_room(*of);
        let sized = [NUMBER, STRING, ARRAY, OBJECT].into_iter().filter(has_room);
        match sized.fold(case.kinds & (NULL | BOOLEAN), |kinds, it| kinds | it) {
            0 => Ok(true),
            OBJECT => {
                let required =
                    case.rules.iter().filter(|it| matches!(it.rule.test, Test::Required(_)));
                self.any(required.flat_map(|it| it.rule.names()), |it, name| it.lacks(case, name))
            }
            _ => Ok(false),
        }
    }

    /// Whether every value falls under an exclusion, or contradicts each branch of a union.
    fn is_excluded(&mut self, case: &Case<'a>) -> Proof {
        let mut rest = Case { excluded: Vec::new(), ..self.copy(case)? };
        let unions = std::mem::take(&mut rest.unions);
        if self.any(case.exclusions(), |it, excluded| it.fits(&rest, excluded))? {
            return Ok(true);
        }
        rest.excluded.clone_from(&case.excluded);
        self.any(unions, |it, union| it.in_each_branch(&rest, union, |it, case| it.is_empty(case)))
    }
}
