//! A schema as a graph. A value is valid for a node if it passes all of the node's rules.

use super::value::{self, ALL, ARRAY, Decimal, Kinds, NUMBER, OBJECT, STRING, Value};
use crate::limits::DEPTH_MAX;

pub(super) type Id = usize;
/// Every model begins with these three nodes.
pub(super) const ANYTHING: Id = 0;
pub(super) const NOTHING: Id = 1;
pub(super) const ANY_STRING: Id = 2;

/// Every cycle in it passes through a member or an item.
#[derive(PartialEq)]
pub(super) struct Model {
    pub(super) nodes: Vec<Node>,
    pub(super) top: Id,
}

#[derive(Default, PartialEq)]
pub(super) struct Node {
    pub(super) rules: Vec<Rule>,
    pub(super) reach: Reach,
}

#[derive(PartialEq)]
pub(super) struct Rule {
    /// For messages.
    pub(super) keyword: &'static str,
    pub(super) test: Test,
    pub(super) children: Vec<Id>,
    pub(super) reach: Reach,
    /// The steps that comparing `test` with another may take.
    pub(super) weight: usize,
}

/// What a rule decides from the kind of a value alone.
#[derive(Default, Clone, Copy, PartialEq)]
pub(super) struct Reach {
    /// No value of another kind passes.
    pub(super) some: Kinds,
    /// Every value of these kinds passes.
    pub(super) every: Kinds,
}

/// All lists are sorted. Equal tests with equal children mean the same, except for `Dynamic`.
#[derive(PartialEq)]
pub(super) enum Test {
    Type(Kinds),
    Values(Vec<Value>),
    Limit(Limit),
    MultipleOf(Decimal),
    Pattern(String),
    /// From 2019-09 on, a validator may ignore it. The check holds for both sorts of validator.
    Format {
        name: String,
        optional: bool,
    },
    Required(Vec<String>),
    /// A child for each name, one for each pattern, and perhaps one for the other members.
    Members {
        names: Vec<String>,
        patterns: Vec<String>,
    },
    /// The child holds for the name of each member.
    Names,
    /// The child holds for an object that has this member.
    Dependent(String),
    /// A child for each of the first items, and perhaps one for the others.
    Items {
        first: usize,
    },
    Unique,
    /// `evaluates` tells whether the items found count for `Unevaluated`.
    Contains {
        min: Decimal,
        max: Option<Decimal>,
        evaluates: bool,
    },
    All,
    Any,
    One,
    Not,
    /// The children are `if`, `then` and `else`.
    If,
    /// The first child holds. The second holds for the parts of an array or an object that the first did not look at.
    Unevaluated(Kinds),
    Metaschema(String),
    Dynamic,
}

#[derive(Clone, PartialEq)]
pub(super) struct Limit {
    /// It bounds numbers, or the length of strings, arrays or objects.
    pub(super) of: Kinds,
    pub(super) upper: bool,
    pub(super) exclusive: bool,
    pub(super) value: Decimal,
}

impl Model {
    /// Refuses cycles that validation would never leave, and works out each reach.
    pub(super) fn new(nodes: Vec<Node>, top: Id) -> Result<Self, String> {
        let mut model = Self { nodes, top };
        let mut heights = vec![None; model.nodes.len()];
        for id in 0..model.nodes.len() {
            model.settle(id, 0, &mut heights).ok_or_else(|| {
                format!("its $refs form a loop, or a chain of more than {DEPTH_MAX} schemas, with no property or item in between")
            })?;
        }
        model.top = model.target(top);
        Ok(model)
    }

    /// Returns the length of the longest chain of schemas that apply to the same value as `id`.
    fn settle(&mut self, id: Id, depth: usize, heights: &mut [Option<usize>]) -> Option<usize> {
        if depth + heights[id].unwrap_or(0) > DEPTH_MAX {
            return None;
        }
        if heights[id].is_some() {
            return heights[id];
        }
        let (mut height, mut whole) = (0, Reach { some: ALL, every: ALL });
        for at in 0..self.nodes[id].rules.len() {
            for child in self.nodes[id].rules[at].in_place().to_vec() {
                height = height.max(1 + self.settle(child, depth + 1, heights)?);
            }
            let rule = &self.nodes[id].rules[at];
            let reach = self.reach(rule);
            let children = rule.children.iter().map(|it| self.target(*it)).collect();
            let rule = &mut self.nodes[id].rules[at];
            (rule.reach, rule.children) = (reach, children);
            whole = whole.and(reach);
        }
        self.nodes[id].reach = whole;
        heights[id] = Some(height);
        Some(height)
    }

    /// Skips nodes that only refer to another, so that moving a schema into a definition changes nothing.
    fn target(&self, mut id: Id) -> Id {
        for _ in 0..DEPTH_MAX {
            match self.nodes[id].rules.as_slice() {
                [] => return ANYTHING,
                [Rule { test: Test::All, children, .. }] if children.len() == 1 => id = children[0],
                _ => break,
            }
        }
        id
    }

    fn reach(&self, rule: &Rule) -> Reach {
        let only = |kinds: Kinds| Reach { some: ALL, every: ALL & !kinds };
        let child = |at: usize| self.nodes[rule.children[at]].reach;
        let children = (0..rule.children.len()).map(child);
        match &rule.test {
            Test::Type(kinds) => Reach { some: *kinds, every: *kinds },
            Test::Values(values) => {
                Reach { some: values.iter().fold(0, |kinds, it| kinds | it.kind()), every: 0 }
            }
            Test::Limit(limit) => only(limit.of),
            Test::MultipleOf(_) => only(NUMBER),
            Test::Pattern(_) | Test::Format { .. } => only(STRING),
            Test::Required(_) | Test::Members { .. } | Test::Names | Test::Dependent(_) => {
                only(OBJECT)
            }
            Test::Items { .. } | Test::Unique | Test::Contains { .. } => only(ARRAY),
            Test::All => children.fold(only(0), Reach::and),
            Test::Any => children.fold(Reach::default(), Reach::or),
            Test::One => children.fold(Reach::default(), |a, b| Reach {
                some: a.some | b.some,
                every: (a.every & !b.some) | (b.every & !a.some),
            }),
            Test::Not => child(0).not(),
            Test::If => child(0).and(child(1)).or(child(0).not().and(child(2))),
            Test::Unevaluated(kinds) => child(0).and(only(*kinds)),
            Test::Metaschema(_) | Test::Dynamic => only(ALL),
        }
    }
}

impl Rule {
    pub(super) fn new(keyword: &'static str, test: Test, children: Vec<Id>) -> Self {
        let texts = |texts: &[String]| texts.iter().map(|it| value::weight(it)).sum::<usize>();
        let weight = match &test {
            Test::Values(values) => values.iter().map(Value::weight).sum(),
            Test::Required(names) => texts(names),
            Test::Members { names, patterns } => texts(names) + texts(patterns),
            Test::Pattern(text) | Test::Format { name: text, .. } => value::weight(text),
            Test::Dependent(text) | Test::Metaschema(text) => value::weight(text),
            _ => 1,
        };
        Self { keyword, test, children, reach: Reach::default(), weight }
    }

    /// The child for the members or items that have none of their own.
    pub(super) fn rest(&self) -> Option<Id> {
        let own = match &self.test {
            Test::Members { names, patterns } => names.len() + patterns.len(),
            Test::Items { first } => *first,
            Test::Unevaluated(_) => 1,
            _ => return None,
        };
        self.children.get(own).copied()
    }

    pub(super) fn names(&self) -> &[String] {
        match &self.test {
            Test::Members { names, .. } | Test::Required(names) => names,
            _ => &[],
        }
    }

    /// The child for a member with this name.
    pub(super) fn named(&self, name: &str) -> Option<Id> {
        let at = self.names().binary_search_by(|it| it.as_str().cmp(name)).ok()?;
        self.children.get(at).copied()
    }

    /// Each pattern for the names of members, with its child.
    pub(super) fn patterns(&self) -> impl Iterator<Item = (&str, Id)> {
        let patterns =
            if let Test::Members { patterns, .. } = &self.test { &patterns[..] } else { &[] };
        let children = self.children.iter().skip(self.names().len());
        patterns.iter().map(String::as_str).zip(children.copied())
    }

    /// The child for exactly this pattern.
    pub(super) fn patterned(&self, pattern: &str) -> Option<Id> {
        let Test::Members { names, patterns } = &self.test else { return None };
        let at = patterns.binary_search_by(|it| it.as_str().cmp(pattern)).ok()?;
        Some(self.children[names.len() + at])
    }

    /// The child for the item at this position.
    pub(super) fn item(&self, at: usize) -> Option<Id> {
        let Test::Items { first } = self.test else { return None };
        self.children.get(at.min(first)).copied()
    }

    /// The children that apply to the value itself, not to its parts.
    pub(super) fn in_place(&self) -> &[Id] {
        match self.test {
            Test::All | Test::Any | Test::One | Test::Not | Test::If | Test::Dependent(_) => {
                &self.children
            }
            Test::Unevaluated(_) => &self.children[..1],
            _ => &[],
        }
    }
}

impl Reach {
    fn and(self, other: Self) -> Self {
        Self { some: self.some & other.some, every: self.every & other.every }
    }

    fn or(self, other: Self) -> Self {
        Self { some: self.some | other.some, every: self.every | other.every }
    }

    fn not(self) -> Self {
        Self { some: ALL & !self.every, every: ALL & !self.some }
    }
}

impl Limit {
    pub(super) fn admits(&self, number: &Decimal) -> bool {
        if *number == self.value { !self.exclusive } else { (*number < self.value) == self.upper }
    }

    /// Whether it admits nothing that `other`, a limit on the same side, does not.
    pub(super) fn is_within(&self, other: &Self) -> bool {
        other.admits(&self.value) || self.exclusive && self.value == other.value
    }

    /// The tightest limit that admits the same integers.
    pub(super) fn for_integers(self) -> Self {
        let Some(floor) = self.value.floor() else { return self };
        let outside = !self.admits(&Decimal::whole(floor));
        let value = Decimal::whole(floor + i128::from(outside) * if self.upper { -1 } else { 1 });
        Self { exclusive: false, value, ..self }
    }
}
