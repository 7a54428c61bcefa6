//! `anyOf` and `oneOf`, on either side.

use super::{Case, Check, Fault, ModelNode, Placed, Proof};
use crate::json_schema::model::Test;
use crate::json_schema::value::type_names;

impl<'a> Check<'a> {
    /// Proves a rule for a writer that has unions. All combinations of their branches are the last resort.
    pub(super) fn passes_in_branches(&mut self, mut case: Case<'a>, reader: Placed<'a>) -> Proof {
        let mut unions = std::mem::take(&mut case.unions);
        let passes = |check: &mut Self, case: &Case<'a>| check.passes(case, reader);
        if self.attempt(|it| it.follows(&case, reader))?
            || unions.len() > 1
                && self.any(&unions, |it, one| it.in_each_branch(&case, *one, passes))?
        {
            return Ok(true);
        }
        let first = unions.remove(0);
        case.unions = unions;
        self.in_each_branch(&case, first, passes)
    }

    pub(super) fn in_each_branch(
        &mut self,
        case: &Case<'a>,
        union: Placed<'a>,
        prove: impl Fn(&mut Self, &Case<'a>) -> Proof,
    ) -> Proof {
        self.meter.enter()?;
        let mut holds = true;
        let shared = union.children().fold(0, |kinds, it| kinds | self.node(it).reach.every);
        self.meter.spend(union.rule.children.len() / 8)?;
        for (at, child) in union.children().enumerate() {
            let mut branch = Case { branch: at, ..self.extend(case, &[child])? };
            if union.rule.test == Test::One {
                // Another branch takes all values of these kinds.
                branch.kinds &= !shared | self.node(child).reach.every;
                branch.excluded.push((union, Some(at)));
            }
            holds &= branch.kinds == 0 || prove(self, &branch)?;
            if !holds && (self.is_done() || !case.unions.is_empty()) {
                break;
            }
        }
        self.meter.leave();
        Ok(holds)
    }

    /// Each kind of value may go to a branch of its own.
    pub(super) fn union(&mut self, case: &Case<'a>, reader: Placed<'a>) -> Proof {
        self.meter.enter()?;
        let kinds = (0..8).map(|bit| 1 << bit).filter(|kind| case.kinds & kind != 0);
        let holds = self.all(kinds, |it, kinds| {
            let case = Case { kinds, ..it.copy(case)? };
            it.finds_branch(&case, reader)
        })?;
        self.meter.leave();
        Ok(holds)
    }

    fn finds_branch(&mut self, case: &Case<'a>, reader: Placed<'a>) -> Proof {
        self.meter.spend(reader.rule.children.len() / 8)?;
        let mut open: Vec<(usize, ModelNode)> = reader.children().enumerate().collect();
        open.retain(|it| self.node(it.1).reach.some & case.kinds != 0);
        if let [(_, only)] = open[..] {
            return self.fits(case, only);
        }
        let likely = open.partition_point(|it| it.0 < case.branch);
        open.rotate_left(likely);
        let mut home = 0;
        let found = self.any(&open, |it, (at, branch)| {
            home = *at;
            it.fits(case, *branch)
        })?;
        if !found {
            return Ok(self.is_empty(case)? || self.explain_no_branch(case, reader, &open)?);
        }
        if reader.rule.test == Test::Any {
            return Ok(true);
        }
        self.all(open.into_iter().filter(|it| it.0 != home), |it, (at, other)| {
            let mut twins =
                case.excluded.iter().filter(|it| it.1 != Some(at) && at < it.0.rule.children.len());
            Ok(it.any(&mut twins, |it, (union, _)| it.same(union.child(at), other))?
                || it.excludes(case, other)?
                || it.fault(|reader, writer| overlap(reader, writer, [home, at])))
        })
    }

    fn explain_no_branch(
        &mut self,
        case: &Case<'a>,
        reader: Placed<'a>,
        open: &[(usize, ModelNode)],
    ) -> Proof {
        if self.is_done() {
            return Ok(false);
        }
        let mut near = Vec::new();
        for (_, branch) in open {
            near.extend((!self.excludes(case, *branch)?).then_some(*branch));
        }
        // The faults within the only branch that shares values with the writer say more than "none fits".
        if let [only] = near[..] {
            return self.fits(case, only);
        }
        let (keyword, kind) = (reader.rule.keyword, type_names(case.kinds));
        Ok(self.fault(|reader, writer| Fault {
            rule: if near.is_empty() {
                "SUM_TYPE_NARROWED"
            } else {
                "COMBINED_TYPE_SUBSCHEMAS_CHANGED"
            },
            fault: format!(
                "no branch of the {keyword} in {reader} takes all {kind} values of {writer}"
            ),
            reader_cure: "keep a branch for all that the old schema allows".to_owned(),
            writer_cure: "allow only what the branches of the old schema take".to_owned(),
        }))
    }
}

fn overlap(reader: &str, writer: &str, mut branches: [usize; 2]) -> Fault {
    branches.sort_unstable();
    let [first, second] = branches.map(|at| at + 1);
    Fault {
        rule: "ONE_OF_BRANCHES_OVERLAP",
        fault: format!(
            "a value of {writer} may fit both branch {first} and branch {second} of the oneOf in {reader}, which refuses it then"
        ),
        reader_cure: "use anyOf instead of oneOf".to_owned(),
        writer_cure: "keep the oneOf of the old schema".to_owned(),
    }
}
