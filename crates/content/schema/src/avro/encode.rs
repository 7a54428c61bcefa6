//! Turns JSON into Avro's binary encoding.
//!
//! Plain JSON does not name the branch of a union, so the branches are tried in turn. A branch that has failed on a value is not tried on it again,
//! which keeps nested unions from taking exponential time. Defaults can also grow exponentially, so all work is counted in steps.

mod scalar;

use std::collections::HashSet;

use super::decimal::Decimal;
use super::model::{Id, Kind, Logical, Model, Record, Type};
use super::{Step, brief, cut, list, located, path};
use crate::json::Json;
use crate::limits::DEPTH_MAX;
use scalar::{Spelling, long, sized};

/// A step is one attempt at one value, or [`BYTES_PER_STEP`] bytes of it.
pub(super) const STEPS_BASE: usize = 500_000;
const STEPS_PER_JSON_BYTE: usize = 4;
const BYTES_PER_STEP: usize = 8;

pub(super) fn encode(model: &Model, value: &Json, json_bytes: usize) -> Result<Vec<u8>, String> {
    let steps = STEPS_BASE + json_bytes * STEPS_PER_JSON_BYTE;
    // Two records of a union may differ only deep inside, where one would round a number. So the first attempt accepts only exact fits.
    let mut encoder = Encoder { is_exact: true, ..Encoder::new(model, steps) };
    if encoder.any(model.root, value, Spelling::Plain).is_err() {
        encoder = Encoder::new(model, steps);
        let result = encoder.any(model.root, value, Spelling::Plain);
        result.map_err(|_| encoder.explain(model[model.root].short_name()))?;
        if let (Some(_), Some((_, way))) = (encoder.needless_name, encoder.text_for_bytes.take()) {
            let fault = "the value names a branch as Avro's own JSON does, where each character is a byte; \
                give bytes in base64 and decimals as numbers, and do not name the branch beside null";
            return Err(located(&path(model[model.root].short_name(), way.into_iter()), fault));
        }
    }
    if model.is_bare() {
        let length_bytes = encoder.out.iter().take_while(|it| **it >= 0x80).count() + 1;
        encoder.out.drain(..length_bytes);
    }
    Ok(encoder.out)
}

pub(super) fn check_default(
    model: &Model,
    of: Id,
    value: &Json,
    steps: &mut usize,
) -> Result<(), String> {
    let mut encoder = Encoder::new(model, *steps);
    let result = encoder.any(of, value, Spelling::Default);
    *steps = encoder.steps;
    result.map_err(|_| encoder.explain(""))
}

struct Encoder<'a> {
    model: &'a Model,
    out: Vec<u8>,
    steps: usize,
    /// Every value must be a [`Fit::Exact`].
    is_exact: bool,
    way: Vec<Step<'a>>,
    /// Of the attempts that failed, the one that got furthest.
    fault: Option<(Vec<Step<'a>>, String)>,
    /// Branches, and the addresses of the values that they failed on.
    misfits: HashSet<(Id, *const Json)>,
    /// The position in `out` of the first union branch that was named needlessly. This suggests that the input is Avro's own JSON.
    needless_name: Option<usize>,
    /// The position in `out`, and the path, of the first string that would stand for different bytes in Avro's own JSON.
    text_for_bytes: Option<(usize, Vec<Step<'a>>)>,
}

enum Stop {
    /// Another branch may fit.
    Misfit,
    Limit,
}

impl<'a> Encoder<'a> {
    fn new(model: &'a Model, steps: usize) -> Self {
        Self {
            model,
            out: Vec::new(),
            steps,
            is_exact: false,
            way: Vec::new(),
            fault: None,
            misfits: HashSet::new(),
            needless_name: None,
            text_for_bytes: None,
        }
    }

    fn explain(&mut self, start: &str) -> String {
        let (way, fault) = self.fault.take().unwrap_or_default();
        located(&path(start, way.into_iter()), &fault)
    }

    fn misfit(&mut self, fault: String) -> Stop {
        if self.fault.as_ref().is_none_or(|(way, _)| way.len() < self.way.len()) {
            self.fault = Some((self.way.clone(), fault));
        }
        Stop::Misfit
    }

    fn limit(&mut self, fault: String) -> Stop {
        self.fault = Some((Vec::new(), fault));
        Stop::Limit
    }

    fn spend(&mut self, steps: usize) -> Result<(), Stop> {
        let left = self.steps.checked_sub(steps);
        self.steps = left.unwrap_or(0);
        left.map(drop)
            .ok_or_else(|| self.limit("the value takes too much work to encode".to_owned()))
    }

    fn any(&mut self, id: Id, value: &'a Json, spelling: Spelling) -> Result<(), Stop> {
        let model = self.model;
        self.spend(1)?;
        match (&model[id].kind, value) {
            (Kind::Union(branches), _) => self.union(branches, value, spelling),
            _ if self.is_exact && fit(&model[id], value) != Some(Fit::Exact) => Err(Stop::Misfit),
            (Kind::Record(_) | Kind::Array(_) | Kind::Map(_), _) if self.way.len() == DEPTH_MAX => {
                Err(self.limit(format!("the value is nested more than {DEPTH_MAX} deep")))
            }
            (Kind::Record(record), Json::Object(members)) => self.record(record, members, spelling),
            (Kind::Array(of), Json::Array(items)) => self.block(
                *of,
                items.iter().enumerate().map(|(at, it)| (Step::Item(at), it)),
                spelling,
            ),
            (Kind::Map(of), Json::Object(members)) => {
                self.block(*of, members.iter().map(|(key, it)| (Step::Field(key), it)), spelling)
            }
            _ => {
                self.spend(scalar::work_bytes(&model[id], value) / BYTES_PER_STEP)?;
                if spelling == Spelling::Plain && scalar::is_text_for_bytes(&model[id], value) {
                    self.text_for_bytes.get_or_insert_with(|| (self.out.len(), self.way.clone()));
                }
                scalar::write(&mut self.out, &model[id], value, spelling)
                    .map_err(|fault| self.misfit(fault))
            }
        }
    }

    fn within(
        &mut self,
        step: Step<'a>,
        id: Id,
        value: &'a Json,
        spelling: Spelling,
    ) -> Result<(), Stop> {
        self.way.push(step);
        let result = self.any(id, value, spelling);
        self.way.pop();
        result
    }

    fn record(
        &mut self,
        record: &'a Record,
        members: &'a [(String, Json)],
        spelling: Spelling,
    ) -> Result<(), Stop> {
        self.spend(record.fields.len() / BYTES_PER_STEP)?;
        let mut values = vec![None; record.fields.len()];
        for (name, value) in members {
            self.spend(1 + name.len() / BYTES_PER_STEP)?;
            match record.positions.get(name) {
                Some(position) => values[*position] = Some(value),
                None => return Err(self.misfit(format!("there is no field {:?}", cut(name)))),
            }
        }
        // This comes before any default is followed, because a default may lead back here.
        let fields = record.fields.iter().zip(values);
        if let Some((field, _)) =
            fields.clone().find(|(field, value)| value.or(field.default.as_ref()).is_none())
        {
            return Err(self.misfit(format!("the field {:?} is missing", field.name)));
        }
        for (field, value) in fields {
            let default = field.default.as_ref().map(|it| (it, Spelling::Default));
            if let Some((value, spelling)) = value.map(|it| (it, spelling)).or(default) {
                self.within(Step::Field(&field.name), field.of, value, spelling)?;
            }
        }
        Ok(())
    }

    fn block(
        &mut self,
        of: Id,
        items: impl ExactSizeIterator<Item = (Step<'a>, &'a Json)>,
        spelling: Spelling,
    ) -> Result<(), Stop> {
        if items.len() > 0 {
            long(&mut self.out, items.len() as i64);
        }
        for (step, item) in items {
            if let Step::Field(key) = step {
                self.spend(key.len() / BYTES_PER_STEP)?;
                sized(&mut self.out, key.as_bytes());
            }
            self.within(step, of, item, spelling)?;
        }
        self.out.push(0);
        Ok(())
    }

    fn union(&mut self, branches: &[Id], value: &'a Json, spelling: Spelling) -> Result<(), Stop> {
        // Ranking a branch may read a number or the first name of an object.
        let read_bytes = match value {
            Json::Number(text) => text.len(),
            Json::Object(members) => members.first().map_or(0, |it| it.0.len()),
            _ => 0,
        };
        self.spend(branches.len() * (2 + read_bytes / BYTES_PER_STEP) / BYTES_PER_STEP)?;
        let attempts = self.attempts(branches, value, spelling);
        let (start, earlier) = (self.out.len(), self.fault.take());
        let is_null = |it: &Id| matches!(self.model[*it].kind, Kind::Null);
        let has_one_choice = branches.iter().filter(|it| !is_null(it)).count() == 1;
        let whole = value;
        for &(_, index, value) in &attempts {
            let attempt = (branches[index], std::ptr::from_ref(value));
            if self.misfits.contains(&attempt) {
                self.spend(1)?;
                continue;
            }
            long(&mut self.out, index as i64);
            match self.any(branches[index], value, spelling) {
                Ok(()) => {
                    self.fault = earlier;
                    if has_one_choice && !std::ptr::eq(value, whole) {
                        self.needless_name.get_or_insert(start);
                    }
                    return Ok(());
                }
                Err(Stop::Limit) => return Err(Stop::Limit),
                Err(Stop::Misfit) => {
                    self.out.truncate(start);
                    self.needless_name.take_if(|at| *at > start);
                    self.text_for_bytes.take_if(|(at, _)| *at > start);
                }
            }
            if matches!(value, Json::Array(_) | Json::Object(_)) {
                self.misfits.insert(attempt);
            }
        }
        if self.fault.is_none() {
            let labels = list(branches.iter().map(|it| self.model[*it].label()), "or");
            self.misfit(format!("expected {labels}, not {}", brief(value)));
        }
        self.fault = self.fault.take().into_iter().chain(earlier).max_by_key(|(way, _)| way.len());
        Err(Stop::Misfit)
    }

    /// The rank, the index and the value of each branch that may fit, in the order in which to try them.
    fn attempts(
        &self,
        branches: &[Id],
        value: &'a Json,
        spelling: Spelling,
    ) -> Vec<(Fit, usize, &'a Json)> {
        let mut attempts = Vec::new();
        for (index, branch) in branches.iter().enumerate() {
            let branch = &self.model[*branch];
            if spelling == Spelling::Plain
                && !self.is_exact
                && let Json::Object(members) = value
                && let [(label, inner)] = &members[..]
                && (label == branch.label()
                    || (branch.name.is_some() && label == branch.short_name()))
            {
                let fit = if label == branch.label() { Fit::Wrapped } else { Fit::Loose };
                attempts.push((fit, index, inner));
            }
            attempts.extend(fit(branch, value).map(|fit| (fit, index, value)));
        }
        // A default belongs to the first branch that it fits.
        if spelling == Spelling::Plain {
            attempts.sort_by_key(|it| it.0);
        }
        attempts
    }
}

/// How well a value may fit a branch, judged by its outermost level.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    /// It names the branch, as Avro's own JSON encoding does.
    Wrapped,
    /// Decoding this branch could have produced the value.
    Exact,
    Loose,
    /// It would lose digits.
    Rounded,
}

fn fit(branch: &Type, value: &Json) -> Option<Fit> {
    let exact_if = |is_exact| Some(if is_exact { Fit::Exact } else { Fit::Loose });
    let is_decimal = matches!(branch.logical, Some(Logical::Decimal { .. } | Logical::BigDecimal));
    match (&branch.kind, value) {
        (Kind::Null, Json::Null)
        | (Kind::Boolean, Json::Bool(_))
        | (Kind::Array(_), Json::Array(_))
        | (Kind::Map(_), Json::Object(_))
        | (Kind::String | Kind::Enum(_), Json::String(_)) => Some(Fit::Exact),
        (Kind::Record(record), Json::Object(members)) => {
            let is_known = members.first().is_none_or(|it| record.positions.contains_key(&it.0));
            exact_if(is_known && record.fields.len() == members.len())
        }
        (Kind::Int | Kind::Long, Json::Number(_)) => exact_if(branch.logical.is_none()),
        (Kind::Int | Kind::Long, Json::String(_)) => branch.logical.and(Some(Fit::Exact)),
        (Kind::Float, Json::Number(text)) => {
            let is_exact = text.parse::<f32>().is_ok_and(|it| format!("{it:?}") == *text);
            Some(if is_exact { Fit::Exact } else { Fit::Rounded })
        }
        (Kind::Double, Json::Number(text)) => {
            exact_if(text.parse::<f64>().is_ok_and(|it| format!("{it:?}") == *text))
        }
        (Kind::Float | Kind::Double, Json::String(_)) => Some(Fit::Loose),
        (Kind::Bytes | Kind::Fixed(_), Json::String(_)) => exact_if(!is_decimal),
        (_, Json::Number(text)) if is_decimal => exact_if(match branch.logical {
            Some(Logical::Decimal { scale, .. }) => {
                Decimal::parse(text).is_some_and(|it| it.scale == i64::from(scale))
            }
            _ => true,
        }),
        _ => None,
    }
}
