//! Whether a value is valid for a model.

use std::collections::BTreeSet;

use super::meter::Meter;
use super::model::{Id, Model, NOTHING, Rule, Test};
use super::value::{Decimal, Kinds, NUMBER, STRING, Value, type_names, weight};
use super::{Step, format, show};
use crate::limits::Exhausted;

/// A refusal of data names this many faults at most.
const FAULTS_MAX: usize = 5;

struct Validator<'a, 'm> {
    model: &'a Model,
    meter: &'m mut Meter<'a>,
    /// Validators disagree about formats, so a comparison of schemas must not rely on this validator's result.
    judges_formats: bool,
    /// In a trial, faults are not noted and the first one ends it.
    trial: bool,
    path: String,
    faults: Vec<String>,
    /// Under an `Unevaluated` rule, the positions of the current value's parts that passing rules looked at.
    evaluated: Option<Vec<usize>>,
}

enum Stop {
    Exhausted,
    /// What cannot be checked.
    Unknown(String),
}

type Verdict = Result<bool, Stop>;

/// The error names the first faults.
pub(super) fn explain<'a>(
    model: &'a Model,
    value: &Value,
    meter: &mut Meter<'a>,
) -> Result<(), String> {
    let mut validator =
        Validator { judges_formats: true, trial: false, ..Validator::new(model, meter) };
    match validator.node(model.top, value) {
        Ok(true) => return Ok(()),
        Ok(false) => {}
        Err(Stop::Unknown(what)) => validator.note(format!("{what} cannot be checked")),
        Err(Stop::Exhausted) => {
            validator.faults.push("the schema is too complex to check this value".to_owned())
        }
    }
    Err(validator.faults.join("; "))
}

/// Whether `value` passes all of `rules`, or `None` if that is not certain.
pub(super) fn decide<'a>(
    model: &'a Model,
    rules: &'a [Rule],
    value: &Value,
    meter: &mut Meter<'a>,
) -> Result<Option<bool>, Exhausted> {
    match Validator::new(model, meter).all(rules, |it, rule| it.rule(rule, value)) {
        Ok(valid) => Ok(Some(valid)),
        Err(Stop::Unknown(_)) => Ok(None),
        Err(Stop::Exhausted) => Err(Exhausted),
    }
}

impl<'a, 'm> Validator<'a, 'm> {
    fn new(model: &'a Model, meter: &'m mut Meter<'a>) -> Self {
        let (path, faults) = Default::default();
        Self { model, meter, judges_formats: false, trial: true, path, faults, evaluated: None }
    }

    fn node(&mut self, id: Id, value: &Value) -> Verdict {
        self.meter.enter()?;
        let before = self.evaluated.as_ref().map_or(0, Vec::len);
        let valid = self.all(&self.model.nodes[id].rules, |it, rule| it.rule(rule, value));
        if let (Ok(false), Some(evaluated)) = (&valid, &mut self.evaluated) {
            evaluated.truncate(before);
        }
        self.meter.leave();
        valid
    }

    fn rule(&mut self, rule: &'a Rule, value: &Value) -> Verdict {
        self.meter.spend(1)?;
        if self.evaluated.is_none() && rule.reach.every & value.kind() != 0 {
            return Ok(true);
        }
        let children = &rule.children;
        match &rule.test {
            Test::All => self.all(children, |it, child| it.node(*child, value)),
            Test::Any | Test::One => self.union(rule, value),
            Test::Not if self.attempt(children[0], value)? => {
                Ok(self.fault(rule, || format!("{value} is excluded")))
            }
            Test::Not => Ok(true),
            Test::If => {
                let branch = if self.attempt(children[0], value)? { 1 } else { 2 };
                self.node(children[branch], value)
            }
            Test::Dependent(name) => {
                self.meter.spend(rule.weight)?;
                Ok(value.get(name).is_none() || self.node(children[0], value)?)
            }
            Test::Members { .. } => {
                self.all(0..value.members().len(), |it, at| it.member(rule, value, at))
            }
            Test::Items { first } => {
                let covered = if rule.rest().is_some() { usize::MAX } else { *first };
                self.all(0..value.items().len().min(covered), |it, at| {
                    it.part(rule, children[at.min(*first)], value, at)
                })
            }
            Test::Unevaluated(kinds) => self.unevaluated(rule, *kinds, value),
            // The tests below look at one kind of value only.
            _ if rule.reach.every & value.kind() != 0 => Ok(true),
            Test::Names => self.all(value.members(), |it, (name, _)| {
                it.meter.spend(weight(name))?;
                Ok(it.attempt(children[0], &Value::String(name.clone()))?
                    || it.fault(rule, || format!("the name {} is not allowed", show(name))))
            }),
            Test::Required(names) => self.all(names, |it, name| {
                it.meter.spend(weight(name))?;
                Ok(value.get(name).is_some()
                    || it.fault(rule, || format!("the property {} is missing", show(name))))
            }),
            _ => Ok(self.passes(rule, value)? || self.fault(rule, || complaint(rule, value))),
        }
    }

    /// For the tests that find one fault at most.
    fn passes(&mut self, rule: &'a Rule, value: &Value) -> Verdict {
        let text = value.as_str().unwrap_or_default();
        self.meter.spend(weight(text) - 1)?;
        let known = match (&rule.test, value) {
            (Test::Type(kinds), _) => Some(kinds & value.kind() != 0),
            (Test::Values(values), _) => {
                self.meter.spend(value.weight())?;
                Some(values.binary_search(value).is_ok())
            }
            (Test::Limit(limit), _) => Some(limit.admits(&measure(value))),
            (Test::MultipleOf(divisor), Value::Number(number)) => number.is_multiple_of(divisor),
            (Test::Pattern(pattern), _) => Some(self.matches(pattern, text)?),
            (Test::Format { name, optional }, _) => {
                self.judges_formats.then(|| *optional || format::admits(name, text))
            }
            (Test::Unique, Value::Array(items)) => {
                self.meter.spend(2 * value.weight())?;
                Some(items.iter().collect::<BTreeSet<_>>().len() == items.len())
            }
            (Test::Contains { min, max, evaluates }, _) => {
                let found = self.count_items(rule, value, *evaluates)?;
                Some(found >= *min && max.as_ref().is_none_or(|max| found <= *max))
            }
            _ => None,
        };
        known.ok_or_else(|| match &rule.test {
            Test::Metaschema(url) => Stop::Unknown(format!("the metaschema {}", show(url))),
            _ => Stop::Unknown(format!("this {}", rule.keyword)),
        })
    }

    fn union(&mut self, rule: &'a Rule, value: &Value) -> Verdict {
        let nodes = &self.model.nodes;
        self.meter.spend(rule.children.len() / 8)?;
        let open = rule.children.iter().filter(|it| nodes[**it].reach.some & value.kind() != 0);
        let open: Vec<Id> = open.copied().collect();
        // The faults within the only branch for this kind of value say more than "none fits".
        if let [only] = open[..] {
            return self.node(only, value);
        }
        let mut passed = 0;
        for branch in open {
            passed += usize::from(self.attempt(branch, value)?);
            match rule.test {
                Test::Any if passed > 0 && self.evaluated.is_none() => break,
                Test::One if passed > 1 => {
                    return Ok(self.fault(rule, || format!("{value} fits more than one branch")));
                }
                _ => {}
            }
        }
        Ok(passed > 0 || self.fault(rule, || format!("{value} fits no branch")))
    }

    fn member(&mut self, rule: &'a Rule, object: &Value, at: usize) -> Verdict {
        let name = &object.members()[at].0;
        self.meter.spend(weight(name))?;
        let mut children = Vec::from_iter(rule.named(name));
        for (pattern, child) in rule.patterns() {
            children.extend(self.matches(pattern, name)?.then_some(child));
        }
        if children.is_empty() {
            children.extend(rule.rest());
        }
        self.all(children, |it, child| it.part(rule, child, object, at))
    }

    fn count_items(
        &mut self,
        rule: &'a Rule,
        array: &Value,
        evaluates: bool,
    ) -> Result<Decimal, Stop> {
        let (mut outer, mut found) = (self.evaluated.take(), 0);
        for (at, item) in array.items().iter().enumerate() {
            if self.attempt(rule.children[0], item)? {
                found += 1;
                outer.iter_mut().filter(|_| evaluates).for_each(|it| it.push(at));
            }
        }
        self.evaluated = outer;
        Ok(Decimal::count(found))
    }

    fn unevaluated(&mut self, rule: &'a Rule, kinds: Kinds, value: &Value) -> Verdict {
        if value.kind() != kinds {
            return self.node(rule.children[0], value);
        }
        let outer = self.evaluated.replace(Vec::new());
        let valid = self.node(rule.children[0], value)?;
        let evaluated = std::mem::replace(&mut self.evaluated, outer).unwrap_or_default();
        let parts = 0..value.items().len() + value.members().len();
        self.meter.spend(parts.len())?;
        self.evaluated.iter_mut().for_each(|it| it.extend(parts.clone()));
        let evaluated = BTreeSet::from_iter(evaluated);
        let others = parts.filter(|at| !evaluated.contains(at));
        Ok(valid && self.all(others, |it, at| it.part(rule, rule.children[1], value, at))?)
    }

    /// Validates the member or item of `whole` at this position.
    fn part(&mut self, rule: &Rule, child: Id, whole: &Value, at: usize) -> Verdict {
        let (step, value) = match whole.members().get(at) {
            Some((name, value)) => (Step::Member(name), value),
            None => (Step::Item(at), &whole.items()[at]),
        };
        let (before, mut outer) = (step.append_to(&mut self.path), self.evaluated.take());
        let valid = if child == NOTHING && rule.rest() == Some(child) {
            self.fault(rule, || "it is not allowed".to_owned())
        } else {
            self.node(child, value)?
        };
        outer.iter_mut().for_each(|it| it.push(at));
        self.evaluated = outer;
        self.path.truncate(before);
        Ok(valid)
    }

    fn matches(&mut self, pattern: &'a str, text: &str) -> Verdict {
        let known = self.meter.matches(pattern, text)?;
        known.ok_or_else(|| {
            let reasons = "with look-around, back-references or too many repetitions";
            Stop::Unknown(format!("a pattern {reasons}, here {},", show(pattern)))
        })
    }

    fn attempt(&mut self, id: Id, value: &Value) -> Verdict {
        let outer = std::mem::replace(&mut self.trial, true);
        let valid = self.node(id, value);
        self.trial = outer;
        valid
    }

    /// Goes on after a fault while more can be noted.
    fn all<T>(
        &mut self,
        list: impl IntoIterator<Item = T>,
        mut test: impl FnMut(&mut Self, T) -> Verdict,
    ) -> Verdict {
        let mut valid = true;
        for each in list {
            valid &= test(self, each)?;
            if !valid && (self.trial || self.faults.len() >= FAULTS_MAX) {
                break;
            }
        }
        Ok(valid)
    }

    /// Always false.
    fn fault(&mut self, rule: &Rule, fault: impl FnOnce() -> String) -> bool {
        if !self.trial {
            self.note(format!("{} ({})", fault(), rule.keyword));
        }
        false
    }

    fn note(&mut self, fault: String) {
        let separator = if self.path.is_empty() { "" } else { ": " };
        self.faults.push(format!("{}{separator}{fault}", self.path));
    }
}

/// What a limit bounds.
fn measure(value: &Value) -> Decimal {
    match value {
        Value::Number(number) => number.clone(),
        Value::String(text) => Decimal::count(text.chars().count()),
        _ => Decimal::count(value.items().len() + value.members().len()),
    }
}

fn complaint(rule: &Rule, value: &Value) -> String {
    match &rule.test {
        Test::Type(0) => "no value is allowed".to_owned(),
        Test::Type(kinds) => format!("expected {}, found {value}", type_names(*kinds)),
        Test::Limit(limit) => {
            let what = match limit.of {
                NUMBER => "",
                STRING => "the length ",
                _ => "the count ",
            };
            let relation = match (limit.upper, limit.exclusive) {
                (true, true) => "not below",
                (true, false) => "above",
                (false, true) => "not above",
                (false, false) => "below",
            };
            format!("{what}{} is {relation} {}", measure(value), limit.value)
        }
        Test::MultipleOf(divisor) => format!("{value} is not a multiple of {divisor}"),
        Test::Pattern(pattern) => format!("{value} does not match {}", show(pattern)),
        Test::Format { name, .. } => format!("{value} is not a valid {name}"),
        Test::Unique => "an item occurs twice".to_owned(),
        Test::Contains { .. } => "too few or too many items fit".to_owned(),
        _ => format!("{value} is not an allowed value"),
    }
}

impl From<Exhausted> for Stop {
    fn from(_: Exhausted) -> Self {
        Self::Exhausted
    }
}
