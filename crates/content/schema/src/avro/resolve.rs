//! Checks whether a reader's schema can resolve every value that a writer's schema can write.
//!
//! The verdicts are those of `SchemaCompatibility` in Java's Avro, except where Java accepts a reader that goes wrong. Here a decimal must keep
//! its scale, an invalid default counts as none, and a fault in a recursive type counts in every branch of a union that leads to it.
//!
//! Named types can form cycles and chains of any length, so nothing here recurses. The first pass visits each pair of a reader's and a writer's
//! type that data can reach. The second passes failures on to the pairs that depend on them. A pair that is left resolves, even if it depends on itself.

use std::collections::{HashMap, VecDeque};

use super::fault::{Fault, Sides};
use super::model::{Enum, Id, Kind, Logical, Model, Record, Type};
use super::{Step, path};
use crate::limits::{Budget, DEPTH_MAX, Exhausted, FAULTS_MAX};
use crate::{Incompatibility, New};

pub(super) fn cannot_read(
    reader: &Model,
    writer: &Model,
    new: New,
    budget: &mut Budget,
) -> Result<Vec<Incompatibility>, Exhausted> {
    let sides = Sides { reader, writer, new };
    let mut check =
        Check { sides, budget, pairs: Vec::new(), known: HashMap::new(), unions: HashMap::new() };
    check.pair(reader.root, writer.root);
    let mut at = 0;
    while at < check.pairs.len() {
        check.examine(at)?;
        at += 1;
    }
    check.spread_failures();
    Ok(check.report())
}

struct Check<'a> {
    sides: Sides<'a>,
    budget: &'a mut Budget,
    /// The first is that of the roots.
    pairs: Vec<Pair<'a>>,
    known: HashMap<(Id, Id), usize>,
    /// The branches of each of the reader's unions, by the names that they answer to. Branches without a name are under the empty one.
    unions: HashMap<Id, HashMap<&'a str, Vec<Id>>>,
}

#[derive(Default)]
struct Pair<'a> {
    reader: Id,
    writer: Id,
    faults: Vec<Fault<'a>>,
    parts: Vec<(usize, Option<Step<'a>>)>,
    /// The pairs that contain this pair.
    wholes: Vec<usize>,
    /// How many of its parts may still fail before the pair fails. Only a reader's union tolerates any.
    spare: usize,
    has_failed: bool,
}

impl<'a> Check<'a> {
    fn pair(&mut self, reader: Id, writer: Id) -> usize {
        *self.known.entry((reader, writer)).or_insert_with(|| {
            self.pairs.push(Pair { reader, writer, ..Pair::default() });
            self.pairs.len() - 1
        })
    }

    fn depend(
        &mut self,
        at: usize,
        reader: Id,
        writer: Id,
        step: Option<Step<'a>>,
    ) -> Result<(), Exhausted> {
        // A pair takes a few hundred bytes, so this charge also bounds memory.
        self.budget.spend(4)?;
        let part = self.pair(reader, writer);
        self.pairs[part].wholes.push(at);
        self.pairs[at].parts.push((part, step));
        Ok(())
    }

    fn examine(&mut self, at: usize) -> Result<(), Exhausted> {
        let Pair { reader: reader_id, writer: writer_id, .. } = self.pairs[at];
        let Sides { reader: readers, writer: writers, .. } = self.sides;
        let (reader, writer) = (&readers[reader_id], &writers[writer_id]);
        let mut faults = Vec::new();
        match (&reader.kind, &writer.kind) {
            (kind, Kind::Union(branches)) => {
                self.budget.spend(branches.len())?;
                for branch in branches {
                    if matches!(kind, Kind::Union(_)) || promotes(kind, &writers[*branch].kind) {
                        self.depend(at, reader_id, *branch, None)?;
                    } else if faults.is_empty() {
                        faults.push(Fault::Type);
                    }
                }
            }
            (Kind::Union(branches), _) => {
                let candidates = self.candidates(reader_id, branches, writer)?;
                match candidates.len().checked_sub(1) {
                    Some(spare) => self.pairs[at].spare = spare,
                    None => faults.push(Fault::Branch),
                }
                candidates.into_iter().try_for_each(|it| self.depend(at, it, writer_id, None))?;
            }
            (read, written) if !promotes(read, written) => faults.push(Fault::Type),
            (read, written) => {
                self.budget.spend(reader.aliases.len())?;
                let is_alias = reader.aliases.iter().any(|it| it.0 == writer.label());
                if reader.short_name() != writer.short_name() && !is_alias {
                    faults.push(Fault::Name);
                }
                if let (Some(read), Some(written)) = (scale(reader), scale(writer))
                    && read != written
                {
                    faults.push(Fault::Scale(read, written));
                }
                self.contents(at, read, written, &mut faults)?;
            }
        }
        self.pairs[at].faults = faults;
        Ok(())
    }

    fn contents(
        &mut self,
        at: usize,
        reader: &'a Kind,
        writer: &'a Kind,
        faults: &mut Vec<Fault<'a>>,
    ) -> Result<(), Exhausted> {
        match (reader, writer) {
            (Kind::Array(read), Kind::Array(written)) => {
                self.depend(at, *read, *written, Some(Step::Items))?
            }
            (Kind::Map(read), Kind::Map(written)) => {
                self.depend(at, *read, *written, Some(Step::Values))?
            }
            (Kind::Record(read), Kind::Record(written)) => {
                self.fields(at, read, written, faults)?
            }
            (Kind::Enum(read), Kind::Enum(written)) => faults.extend(self.symbols(read, written)?),
            (Kind::Fixed(read), Kind::Fixed(written)) if read != written => {
                faults.push(Fault::Size(*read, *written));
            }
            _ => {}
        }
        Ok(())
    }

    fn fields(
        &mut self,
        at: usize,
        reader: &'a Record,
        writer: &'a Record,
        faults: &mut Vec<Fault<'a>>,
    ) -> Result<(), Exhausted> {
        for field in &reader.fields {
            self.budget.spend(1 + field.aliases.len())?;
            let names = std::iter::once(&field.name).chain(&field.aliases);
            let mut sources =
                names.filter_map(|it| Some(&writer.fields[*writer.positions.get(it)?]));
            let Some(source) = sources.next() else {
                faults.extend((!field.is_optional).then_some(Fault::Default(field)));
                continue;
            };
            if let Some(other) = sources.find(|it| it.name != source.name) {
                faults.push(Fault::Ambiguous(field, [source, other]));
            } else {
                let step = Step::Field(&self.sides.by_age(field, source).0.name);
                self.depend(at, field.of, source.of, Some(step))?;
            }
        }
        Ok(())
    }

    fn symbols(&mut self, reader: &Enum, writer: &'a Enum) -> Result<Option<Fault<'a>>, Exhausted> {
        if reader.is_open {
            return Ok(None);
        }
        self.budget.spend(writer.symbols.len())?;
        let missing: Vec<_> =
            writer.symbols.iter().filter(|it| !reader.positions.contains_key(*it)).collect();
        Ok((!missing.is_empty()).then_some(Fault::Symbols(missing)))
    }

    /// The branches of a reader's union that might read `writer`, the likeliest first.
    fn candidates(
        &mut self,
        union: Id,
        branches: &[Id],
        writer: &Type,
    ) -> Result<Vec<Id>, Exhausted> {
        let readers = self.sides.reader;
        let by_name = self.unions.entry(union).or_default();
        if by_name.is_empty() {
            for &id in branches {
                self.budget.spend(1 + readers[id].aliases.len())?;
                let aliases = readers[id].aliases.iter().map(|it| it.0.as_str());
                for name in aliases.filter(|it| !it.is_empty()).chain([readers[id].short_name()]) {
                    by_name.entry(name).or_default().push(id);
                }
            }
        }
        let names =
            [writer.short_name()].into_iter().chain(writer.name.as_ref().map(|it| it.0.as_str()));
        let mut found: Vec<Id> =
            names.filter_map(|it| by_name.get(it)).flatten().copied().collect();
        self.budget.spend(found.len())?;
        found.retain(|it| promotes(&readers[*it].kind, &writer.kind));
        found.sort_by_key(|it| (readers[*it].label() != writer.label(), *it));
        found.dedup();
        // A reader never promotes a value if it has a branch of the value's own type.
        if writer.name.is_none() {
            found.truncate(1);
        }
        Ok(found)
    }

    fn spread_failures(&mut self) {
        let pairs = &mut self.pairs;
        let mut failed: Vec<usize> =
            (0..pairs.len()).filter(|at| !pairs[*at].faults.is_empty()).collect();
        while let Some(at) = failed.pop() {
            if std::mem::replace(&mut pairs[at].has_failed, true) {
                continue;
            }
            for whole in std::mem::take(&mut pairs[at].wholes) {
                match pairs[whole].spare.checked_sub(1) {
                    Some(spare) => pairs[whole].spare = spare,
                    None => failed.push(whole),
                }
            }
        }
    }

    /// Each fault once, by its shortest path.
    fn report(&self) -> Vec<Incompatibility> {
        let mut found = Vec::new();
        let mut ways: Vec<Option<(usize, Option<Step<'a>>)>> = vec![None; self.pairs.len()];
        let mut queue = VecDeque::from_iter(self.pairs[0].has_failed.then_some(0));
        while let Some(at) = queue.pop_front() {
            let Pair { reader, writer, faults, parts, .. } = &self.pairs[at];
            for fault in faults.iter().take(FAULTS_MAX - found.len()) {
                found.push(fault.explain(self.path(at, &ways), &self.sides, *reader, *writer));
            }
            // All candidates of a union have failed. The faults of the likeliest are enough.
            let is_union = |it: &Type| matches!(it.kind, Kind::Union(_));
            let is_choice =
                is_union(&self.sides.reader[*reader]) && !is_union(&self.sides.writer[*writer]);
            for &(part, step) in parts.iter().take(if is_choice { 1 } else { usize::MAX }) {
                if part > 0 && self.pairs[part].has_failed && ways[part].is_none() {
                    ways[part] = Some((at, step));
                    queue.push_back(part);
                }
            }
        }
        found
    }

    /// It begins with the name of the outermost record. Of a very long path, only the end is given.
    fn path(&self, mut at: usize, ways: &[Option<(usize, Option<Step<'a>>)>]) -> String {
        let name = |at: usize| {
            let Pair { reader, writer, .. } = self.pairs[at];
            self.sides.by_age(&self.sides.reader[reader], &self.sides.writer[writer]).0.short_name()
        };
        let (mut start, mut steps) = (name(at), Vec::new());
        while let Some((whole, step)) = ways[at].filter(|_| steps.len() < DEPTH_MAX) {
            if let Some(step) = step {
                steps.push(step);
                start = name(whole);
            }
            at = whole;
        }
        path(start, steps.into_iter().rev())
    }
}

/// Whether the kinds are the same, or the specification turns the writer's into the reader's.
fn promotes(reader: &Kind, writer: &Kind) -> bool {
    std::mem::discriminant(reader) == std::mem::discriminant(writer)
        || matches!(
            (writer, reader),
            (Kind::Int, Kind::Long | Kind::Float | Kind::Double)
                | (Kind::Long, Kind::Float | Kind::Double)
                | (Kind::Float, Kind::Double)
                | (Kind::String, Kind::Bytes)
                | (Kind::Bytes, Kind::String)
        )
}

fn scale(of: &Type) -> Option<u32> {
    match of.logical {
        Some(Logical::Decimal { scale, .. }) => Some(scale),
        _ => None,
    }
}
