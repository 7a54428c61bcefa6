//! Which keywords a draft has, and what their values must look like. Other keywords are allowed, and mean nothing.

use super::meter::translate;
use super::value::{Value, type_named};
use crate::Strictness;
use crate::json::Json;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Draft {
    V4,
    V6,
    V7,
    V2019,
    V2020,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Schema,
    Schemas,
    SchemaOrSchemas,
    SchemaByName,
    SchemaByPattern,
    SchemaOrNamesByName,
    NamesByName,
    Names,
    Types,
    Values,
    Value,
    Count,
    Number,
    Divisor,
    Flag,
    Text,
    Pattern,
    Annotation,
}

impl Draft {
    /// The draft whose metaschema is at `url`.
    pub(super) fn at(url: &str) -> Option<Self> {
        let url = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"))?;
        Some(match url.trim_end_matches('#').strip_prefix("json-schema.org/")? {
            "draft-04/schema" => Self::V4,
            "draft-06/schema" => Self::V6,
            "draft-07/schema" | "schema" => Self::V7,
            "draft/2019-09/schema" => Self::V2019,
            "draft/2020-12/schema" => Self::V2020,
            _ => return None,
        })
    }

    pub(super) fn shape(self, keyword: &str) -> Option<Shape> {
        use Draft::{V4, V6, V7, V2019, V2020};
        let (since, shape) = match keyword {
            "not" | "additionalProperties" => (V4, Shape::Schema),
            "additionalItems" if self < V2020 => (V4, Shape::Schema),
            "items" if self < V2020 => (V4, Shape::SchemaOrSchemas),
            "items" => (V2020, Shape::Schema),
            "contains" | "propertyNames" => (V6, Shape::Schema),
            "if" | "then" | "else" => (V7, Shape::Schema),
            "unevaluatedItems" | "unevaluatedProperties" => (V2019, Shape::Schema),
            "allOf" | "anyOf" | "oneOf" => (V4, Shape::Schemas),
            "prefixItems" => (V2020, Shape::Schemas),
            // Generators write `$defs` without naming a draft.
            "properties" | "definitions" | "$defs" => (V4, Shape::SchemaByName),
            "patternProperties" => (V4, Shape::SchemaByPattern),
            "dependencies" => (V4, Shape::SchemaOrNamesByName),
            "dependentSchemas" => (V2019, Shape::SchemaByName),
            "dependentRequired" => (V2019, Shape::NamesByName),
            "required" => (V4, Shape::Names),
            "type" => (V4, Shape::Types),
            "enum" => (V4, Shape::Values),
            "const" => (V6, Shape::Value),
            "minLength" | "maxLength" | "minItems" | "maxItems" => (V4, Shape::Count),
            "minProperties" | "maxProperties" => (V4, Shape::Count),
            "minContains" | "maxContains" => (V2019, Shape::Count),
            "exclusiveMinimum" | "exclusiveMaximum" if self == V4 => (V4, Shape::Flag),
            "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" => (V4, Shape::Number),
            "multipleOf" => (V4, Shape::Divisor),
            "uniqueItems" => (V4, Shape::Flag),
            "pattern" => (V4, Shape::Pattern),
            "$ref" | "$schema" | "format" => (V4, Shape::Text),
            "id" if self == V4 => (V4, Shape::Text),
            "$id" => (V6, Shape::Text),
            "$anchor" => (V2019, Shape::Text),
            "$recursiveRef" if self == V2019 => (V2019, Shape::Text),
            "$recursiveAnchor" if self == V2019 => (V2019, Shape::Flag),
            "$dynamicRef" | "$dynamicAnchor" => (V2020, Shape::Text),
            "title" | "description" => (V4, Shape::Annotation),
            _ => return None,
        };
        (self >= since).then_some(shape)
    }

    /// The value of `keyword` in `schema`, if this draft has the keyword.
    pub(super) fn get<'a>(self, schema: &'a Value, keyword: &str) -> Option<&'a Value> {
        schema.get(keyword).filter(|_| self.shape(keyword).is_some())
    }
}

impl Shape {
    /// The error says what `value` must be. The schemas within it are left to the caller.
    pub(super) fn check(self, value: &Value, strictness: Strictness) -> Result<(), &'static str> {
        let lenient = strictness == Strictness::Lenient;
        let (list, map) = (matches!(value, Value::Array(_)), matches!(value, Value::Object(_)));
        let names = |it: &Value| matches!(it, Value::Array(names) if names.iter().all(|it| it.as_str().is_some()));
        let typed = |it: &Value| it.as_str().and_then(type_named).is_some();
        let pattern = |it: &str| lenient || translate(it).is_some();
        let (number, mut members) = (value.as_number(), value.members().iter());
        let (fits, wanted) = match self {
            Self::Schema | Self::SchemaOrSchemas | Self::Value => return Ok(()),
            Self::Schemas => (!value.items().is_empty(), "a list of at least one schema"),
            Self::SchemaByName => (map, "an object of schemas"),
            Self::SchemaByPattern => (
                map && members.all(|it| pattern(&it.0)),
                "an object whose names are regular expressions",
            ),
            Self::SchemaOrNamesByName => (
                map && members.all(|it| it.1.items().is_empty() || names(&it.1)),
                "an object of schemas or lists of names",
            ),
            Self::NamesByName => {
                (map && members.all(|it| names(&it.1)), "an object of lists of names")
            }
            Self::Names => (names(value), "a list of names"),
            Self::Types => (
                typed(value) || !value.items().is_empty() && value.items().iter().all(typed),
                "null, boolean, integer, number, string, array or object in quotes, or a list of them",
            ),
            Self::Values => (list, "a list"),
            Self::Count => (
                number.is_some_and(|it| it.is_integer() && it.sign() >= 0),
                "an integer that is not negative",
            ),
            Self::Number => (number.is_some(), "a number"),
            Self::Divisor => (number.is_some_and(|it| it.sign() > 0), "a number above 0"),
            Self::Flag => (matches!(value, Value::Bool(_)), "true or false"),
            Self::Text => (value.as_str().is_some(), "a string"),
            Self::Pattern => (value.as_str().is_some_and(pattern), "a regular expression"),
            Self::Annotation => (lenient || value.as_str().is_some(), "a string"),
        };
        if fits { Ok(()) } else { Err(wanted) }
    }
}

/// Sorts the lists that are sets. Lists of schemas keep their order, because a `$ref` may name a place in them.
///
/// Fingerprints depend on the result, so the keywords are listed here, the same for every draft, and the list must not change.
pub(super) fn sort_sets(schema: &mut Json) {
    let sort = |it: &mut Json| {
        if let Json::Array(items) = it {
            items.sort_by_cached_key(Json::to_string);
        }
    };
    let Json::Object(members) = schema else { return };
    for (keyword, value) in members {
        match (keyword.as_str(), value) {
            ("required" | "enum" | "type", value) => sort(value),
            ("allOf" | "anyOf" | "oneOf" | "items" | "prefixItems", Json::Array(schemas)) => {
                schemas.iter_mut().for_each(sort_sets);
            }
            (
                "properties" | "patternProperties" | "definitions" | "$defs" | "dependencies"
                | "dependentSchemas" | "dependentRequired",
                Json::Object(members),
            ) => {
                for (_, names_or_schema) in members {
                    sort(names_or_schema);
                    sort_sets(names_or_schema);
                }
            }
            ("not" | "if" | "then" | "else" | "items" | "contains" | "propertyNames", schema)
            | ("additionalItems" | "additionalProperties", schema)
            | ("unevaluatedItems" | "unevaluatedProperties", schema) => sort_sets(schema),
            _ => {}
        }
    }
}
