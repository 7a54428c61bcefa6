//! Types, listed values and limits, and the rules that must stay as they are.

use super::{Case, Check, Fault, Placed, Proof};
use crate::json_schema::model::{Limit, Rule, Test};
use crate::json_schema::show;
use crate::json_schema::value::{Decimal, INTEGER, Kinds, NUMBER, type_names};

impl<'a> Check<'a> {
    /// `case` holds only the kinds that are not `allowed`.
    pub(super) fn types(&mut self, case: &Case<'a>, allowed: Kinds) -> Proof {
        let whole = case.kinds & !NUMBER == 0 && case.is_multiple_of(&Decimal::count(1));
        if whole && allowed & INTEGER != 0 || self.is_empty(case)? {
            return Ok(true);
        }
        let written = case.nodes.iter().fold(!0, |kinds, it| kinds & self.node(*it).reach.some);
        Ok(self.fault(|reader, writer| {
            let (lost, kept) = (type_names(case.kinds), type_names(allowed));
            let kept = if allowed == 0 { "no value".to_owned() } else { format!("only {kept}") };
            Fault {
                rule: if written & allowed == 0 { "TYPE_CHANGED" } else { "TYPE_NARROWED" },
                fault: format!("{writer} allows {lost}, and {reader} allows {kept}"),
                reader_cure: format!("allow {lost} too"),
                writer_cure: format!("allow {kept}"),
            }
        }))
    }

    pub(super) fn values(&mut self, case: &Case<'a>, reader: Placed<'a>) -> Proof {
        let listed = !self.trial && case.like(reader.rule).next().is_some();
        let stray = if listed { self.stray(case, Some(reader))? } else { None };
        let Some(value) = stray else { return Ok(self.changed(case, reader.rule)) };
        Ok(self.fault(|reader, writer| Fault {
            rule: "ENUM_ARRAY_NARROWED",
            fault: format!("{writer} allows {value}, and {reader} does not list it"),
            reader_cure: "keep all values of the old schema in an enum".to_owned(),
            writer_cure: "list only values of the old schema".to_owned(),
        }))
    }

    pub(super) fn limit(&mut self, case: &Case<'a>, keyword: &str, limit: &Limit) -> Proof {
        if case.limit(limit.of, limit.upper).is_some_and(|known| known.is_within(limit)) {
            return Ok(true);
        }
        let had = |it: &Test| matches!(it, Test::Limit(it) if (it.of, it.upper) == (limit.of, limit.upper));
        let rules = match keyword {
            "minimum" => ("MINIMUM_ADDED", "MINIMUM_INCREASED"),
            "maximum" => ("MAXIMUM_ADDED", "MAXIMUM_DECREASED"),
            "exclusiveMinimum" => ("EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED"),
            "exclusiveMaximum" => ("EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED"),
            "minLength" => ("MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"),
            "maxLength" => ("MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"),
            "minItems" => ("MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"),
            "maxItems" => ("MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"),
            "minProperties" => ("MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED"),
            _ => ("MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED"),
        };
        let had = case.tests().any(had);
        Ok(self.fault(|reader, writer| {
            narrowed(had, rules, &format!("{keyword} {}", limit.value), reader, writer)
        }))
    }

    pub(super) fn multiple(&mut self, case: &Case<'a>, divisor: &Decimal) -> bool {
        let had = case.tests().any(|it| matches!(it, Test::MultipleOf(_)));
        let rules = ("MULTIPLE_OF_ADDED", "MULTIPLE_OF_CHANGED");
        case.is_multiple_of(divisor)
            || self.fault(|reader, writer| {
                narrowed(had, rules, &format!("multipleOf {divisor}"), reader, writer)
            })
    }

    /// Notes that the writer lacks the reader's `rule`, or has another of its sort.
    pub(super) fn changed(&mut self, case: &Case<'a>, rule: &Rule) -> bool {
        self.fault(|reader, writer| {
            let rules = match rule.test {
                Test::Values(_) => ("ENUM_ADDED", "ENUM_ARRAY_CHANGED"),
                Test::Pattern(_) => ("PATTERN_ADDED", "PATTERN_CHANGED"),
                Test::Format { .. } => ("FORMAT_ADDED", "FORMAT_CHANGED"),
                Test::Unique => ("UNIQUE_ITEMS_ADDED", "UNIQUE_ITEMS_ADDED"),
                Test::Dependent(_) => ("DEPENDENCY_ADDED", "DEPENDENCY_CHANGED"),
                Test::Not => ("NOT_TYPE_ADDED", "NOT_TYPE_EXTENDED"),
                _ => ("KEYWORD_ADDED", "KEYWORD_CHANGED"),
            };
            let what = match &rule.test {
                Test::Pattern(text) | Test::Format { name: text, .. } => {
                    format!("{} {}", rule.keyword, show(text))
                }
                Test::Dependent(name) => format!("{} for {}", rule.keyword, show(name)),
                Test::Unevaluated(_) => format!("{} with the keywords beside it", rule.keyword),
                _ => format!("the keyword {}", rule.keyword),
            };
            narrowed(case.like(rule).next().is_some(), rules, &what, reader, writer)
        })
    }
}

impl Case<'_> {
    fn is_multiple_of(&self, divisor: &Decimal) -> bool {
        let divides = |it: &Decimal| it.is_multiple_of(divisor) == Some(true);
        self.kinds == INTEGER && divides(&Decimal::count(1))
            || self.tests().any(|it| matches!(it, Test::MultipleOf(known) if divides(known)))
    }
}

/// `had` tells whether the writer has such a keyword too.
fn narrowed(
    had: bool,
    (added, changed): (&'static str, &'static str),
    what: &str,
    reader: &str,
    writer: &str,
) -> Fault {
    let (rule, instead, reader_cure) = if had {
        (changed, "may allow more", "keep it as it is in the old schema, or remove it")
    } else {
        (added, "does not", "remove it")
    };
    Fault {
        rule,
        fault: format!("{reader} has {what}, and {writer} {instead}"),
        reader_cure: reader_cure.to_owned(),
        writer_cure: "keep it as it is in the old schema".to_owned(),
    }
}
