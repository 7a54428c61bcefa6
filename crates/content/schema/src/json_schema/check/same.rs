//! Checks whether two schemas, with all that they refer to, have the same rules. So a keyword that the check cannot reason about passes
//! if it is unchanged.

use std::collections::BTreeMap;
use std::mem::discriminant;

use super::{Check, ModelNode, Placed, Proof};
use crate::json_schema::model::{Rule, Test};

impl<'a> Check<'a> {
    /// Decides all pairs of nodes that it meets, so that each is compared once, also in a cycle.
    pub(super) fn same(&mut self, a: ModelNode, b: ModelNode) -> Proof {
        if let Some(known) = self.same.get(&(a, b)) {
            return Ok(*known);
        }
        let mut parents = BTreeMap::from([((a, b), Vec::new())]);
        let (mut pending, mut different) = (vec![(a, b)], Vec::new());
        while let Some(pair) = pending.pop() {
            let (left, right) = (&self.node(pair.0).rules, &self.node(pair.1).rules);
            let rules = || left.iter().zip(right);
            let known = self.same.get(&pair).copied();
            let mut alike = known.unwrap_or(left.len() == right.len());
            for (left, right) in rules() {
                if !alike || known.is_some() {
                    break;
                }
                alike = self.same_test(left, right)?;
            }
            if !alike {
                different.push(pair);
            } else if known.is_none() {
                for (left, right) in rules().flat_map(|it| it.0.children.iter().zip(&it.1.children))
                {
                    self.meter.spend(2)?;
                    let child = ((a.0, *left), (b.0, *right));
                    let first_met = || {
                        pending.push(child);
                        Vec::new()
                    };
                    parents.entry(child).or_insert_with(first_met).push(pair);
                }
            }
        }
        while let Some(pair) = different.pop() {
            self.same.insert(pair, false);
            different.extend(parents.remove(&pair).unwrap_or_default());
        }
        let same = parents.contains_key(&(a, b));
        self.same.extend(parents.into_keys().map(|pair| (pair, true)));
        Ok(same)
    }

    pub(super) fn same_rule(&mut self, a: Placed<'a>, b: Placed<'a>) -> Proof {
        Ok(self.same_test(a.rule, b.rule)?
            && self.all(a.children().zip(b.children()), |it, (a, b)| it.same(a, b))?)
    }

    fn same_test(&mut self, a: &Rule, b: &Rule) -> Proof {
        let alike = discriminant(&a.test) == discriminant(&b.test)
            && (a.weight, a.children.len()) == (b.weight, b.children.len());
        self.meter.spend(if alike { 1 + a.weight / 8 } else { 1 })?;
        Ok(alike && a.test == b.test && a.test != Test::Dynamic)
    }
}
