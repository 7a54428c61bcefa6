//! The ways in which a reader's type can fail to read a writer's type, and the message for each.

use super::model::{Field, Id, Model};
use super::{Step, list, path};
use crate::json::quote;
use crate::{Incompatibility, New};

#[derive(Clone, Copy)]
pub(super) struct Sides<'a> {
    pub reader: &'a Model,
    pub writer: &'a Model,
    pub new: New,
}

/// Of two numbers, the first is the reader's.
pub(super) enum Fault<'a> {
    Type,
    Name,
    /// The reader's union has nothing for the writer's type.
    Branch,
    Size(usize, usize),
    Scale(u32, u32),
    /// The enum symbols that only the writer has.
    Symbols(Vec<&'a String>),
    /// The writer lacks a field that the reader needs.
    Default(&'a Field),
    /// A reader's field, and two of the writer's that its name and aliases match.
    Ambiguous(&'a Field, [&'a Field; 2]),
}

impl Sides<'_> {
    /// The new one, then the old one.
    pub(super) fn by_age<T>(&self, reader: T, writer: T) -> (T, T) {
        if self.new == New::Reader { (reader, writer) } else { (writer, reader) }
    }
}

impl Fault<'_> {
    pub(super) fn explain(
        &self,
        at: String,
        sides: &Sides<'_>,
        reader: Id,
        writer: Id,
    ) -> Incompatibility {
        let (fault, cure) = self.words(sides, reader, writer);
        let path = match self {
            Self::Default(field) | Self::Ambiguous(field, _) => {
                path(&at, [Step::Field(&field.name)].into_iter())
            }
            _ => at,
        };
        let rule = match self {
            Self::Type => "TYPE_MISMATCH",
            Self::Name => "NAME_MISMATCH",
            Self::Branch => "MISSING_UNION_BRANCH",
            Self::Size(..) => "FIXED_SIZE_MISMATCH",
            Self::Scale(..) => "DECIMAL_SCALE_MISMATCH",
            Self::Symbols(_) => "MISSING_ENUM_SYMBOLS",
            Self::Default(_) => "READER_FIELD_MISSING_DEFAULT_VALUE",
            Self::Ambiguous(..) => "AMBIGUOUS_FIELD_ALIAS",
        };
        Incompatibility { path, rule, fault, cure }
    }

    /// The fault and its cure.
    fn words(&self, sides: &Sides<'_>, reader: Id, writer: Id) -> (String, String) {
        let changed = |read: String, written: String| {
            let (new, old) = sides.by_age(read, written);
            (
                format!("the new schema has {new} where the old schema has {old}"),
                format!("keep {old}"),
            )
        };
        let (read, written) = (sides.reader.describe(reader), sides.writer.describe(writer));
        let (reading, writing) = sides.by_age("new", "old");
        let cure =
            |of_reader: &str, of_writer: &str| sides.by_age(of_reader, of_writer).0.to_owned();
        match self {
            Self::Type => changed(read, written),
            Self::Size(read, written) => {
                changed(format!("the size {read}"), format!("the size {written}"))
            }
            Self::Scale(read, written) => {
                changed(format!("the scale {read}"), format!("the scale {written}"))
            }
            Self::Name => {
                let (read, written) = (&sides.reader[reader], &sides.writer[writer]);
                let names = read.name.as_ref().zip(written.name.as_ref());
                let alias =
                    quote(&names.map(|it| it.1.within(it.0.namespace())).unwrap_or_default());
                let (fault, keep) = changed(
                    format!("the name {}", read.label()),
                    format!("the name {}", written.label()),
                );
                (fault, cure(&format!("{keep}, or add the alias {alias}"), &keep))
            }
            Self::Branch => (
                format!(
                    "the {writing} schema allows {written}, which the union in the {reading} schema lacks"
                ),
                cure(&format!("add {written} to the union"), "use only the types of the old union"),
            ),
            Self::Symbols(symbols) => (
                format!(
                    "the {writing} schema has {}, which the enum in the {reading} schema lacks",
                    list(symbols.iter(), "and")
                ),
                cure(
                    "keep all old symbols, or give the enum a default",
                    "use only the old symbols",
                ),
            ),
            Self::Default(field) => {
                let valid = if field.default.is_some() { "valid " } else { "" };
                (
                    format!(
                        "the {writing} schema lacks this field, and the {reading} schema has no {valid}default for it"
                    ),
                    cure(&format!("give the field a {valid}default"), "keep the field"),
                )
            }
            Self::Ambiguous(_, [first, second]) => (
                format!(
                    "this field of the {reading} schema matches both {} and {} in the {writing} schema",
                    first.name, second.name
                ),
                cure(
                    &format!("remove the alias {}", quote(&second.name)),
                    &format!("remove the field {}", second.name),
                ),
            ),
        }
    }
}
