//! `thalweg schema`: the schema registry.

use std::error::Error;
use std::path::PathBuf;
use std::str::FromStr;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand, value_parser};
use thalweg_notation::reference;
use thalweg_proto::registry::v1::Reference;
use thalweg_registry_core::{Level, Mode};
use thalweg_schema::Format;

use crate::arguments::Output;

#[derive(Debug, Subcommand)]
pub(crate) enum Schema {
    /// List the subjects, or the versions of one.
    #[command(after_help = "Examples:
  thalweg schema list
  thalweg schema list orders-value --deleted")]
    List {
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        subject: Option<String>,
        /// Include soft-deleted subjects and versions.
        #[arg(long)]
        deleted: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Print a schema.
    #[command(
        disable_version_flag = true,
        after_help = "Examples:
  thalweg schema show orders-value --version 2
  thalweg schema show --id 17 --output json"
    )]
    Show {
        #[arg(required_unless_present = "id", value_parser = NonEmptyStringValueParser::new())]
        subject: Option<String>,
        /// Version of the subject [default: the latest].
        #[arg(id = "number", long = "version", value_name = "NUMBER", value_parser = value_parser!(i32).range(1..))]
        version: Option<i32>,
        /// The id that records carry, instead of a subject.
        #[arg(long, conflicts_with_all = ["subject", "number"])]
        id: Option<i32>,
        #[command(flatten)]
        output: Output,
    },
    /// Register a schema as the next version of a subject, unless the subject already has it.
    #[command(after_help = "Examples:
  thalweg schema add orders-value order.avsc
  thalweg schema add orders-value order.proto --reference money.proto=money")]
    Add {
        #[command(flatten)]
        candidate: Candidate,
        /// Normalize the schema, so that an insignificant change of order, such as of Protobuf
        /// fields, makes no new version.
        #[arg(long)]
        normalize: bool,
    },
    /// Check whether a schema is compatible with a subject; exit with 1 if not.
    #[command(after_help = "Example:
  thalweg schema check orders-value order.avsc")]
    Check(Candidate),
    /// Delete a subject or one version. Records can still be decoded until the deletion is
    /// permanent.
    #[command(
        disable_version_flag = true,
        after_help = "Examples:
  thalweg schema delete orders-value --version 1
  thalweg schema delete orders-value --permanent"
    )]
    Delete {
        subject: String,
        /// Only this version [default: all].
        #[arg(id = "number", long = "version", value_name = "NUMBER", value_parser = value_parser!(i32).range(1..))]
        version: Option<i32>,
        /// Permanently delete what is already soft-deleted.
        #[arg(long)]
        permanent: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Show or set the compatibility level of a subject, or the global one.
    #[command(after_help = "Examples:
  thalweg schema level
  thalweg schema level orders-value --set full-transitive

The compatibility levels are none, backward, forward and full. The last three
compare a schema with the latest version. With the suffix -transitive, they
compare it with every version.")]
    Level(Setting<Level>),
    /// Show or set the mode of a subject, or the global mode.
    #[command(after_help = "Example:
  thalweg schema mode --set readonly

The modes are readwrite, readonly and import.")]
    Mode(Setting<Mode>),
    /// Show or set whether schemas are normalized, for a subject or globally.
    #[command(after_help = "Example:
  thalweg schema normalize orders-value --set true")]
    Normalize(Setting<bool>),
    /// Keep new schemas from getting ids that records may carry already.
    #[command(after_help = "Examples:
  thalweg schema skip-ids
  thalweg schema skip-ids --to 5000

Run this if the registry was rolled back without noticing it, for example after
all disks were restored from old copies. It cannot be undone.")]
    SkipIds {
        /// The last id to skip [default: one far beyond all that may have been lost].
        #[arg(long, value_name = "ID", value_parser = value_parser!(i32).range(1..))]
        to: Option<i32>,
    },
    /// Copy another schema registry, and keep its schema ids.
    Import(Import),
}

#[derive(Debug, Args)]
pub(crate) struct Candidate {
    pub(crate) subject: String,
    /// The schema, or - for standard input.
    pub(crate) file: PathBuf,
    /// avro, protobuf or json [default: from the file extension .avsc, .proto or .json].
    #[arg(id = "type", long = "type", value_name = "TYPE", value_parser = format)]
    pub(crate) format: Option<Format>,
    /// A schema that this schema refers to as NAME; may be repeated.
    #[arg(long = "reference", value_name = "NAME=SUBJECT[:VERSION]", value_parser = reference)]
    pub(crate) references: Vec<Reference>,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct Setting<T: FromStr<Err: Error + Send + Sync> + Clone + Send + Sync + 'static> {
    /// Subject [default: the global setting, which applies to subjects without their own].
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) subject: Option<String>,
    /// The new value.
    #[arg(long, value_name = "VALUE", value_parser = T::from_str)]
    pub(crate) set: Option<T>,
    /// Go back to the default.
    #[arg(long, conflicts_with = "set")]
    pub(crate) unset: bool,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  thalweg schema import --from http://old-registry:8081
  thalweg schema import --from http://old-registry:8081 --finish

The command copies every version, including soft-deleted ones, with the configs
and modes. It then sends the same queries to both registries and lists the
differences. You can run it repeatedly. Until you run it with --finish, this
registry accepts no new schemas, so that no id is used for two schemas.")]
pub(crate) struct Import {
    /// Address of the other registry.
    #[arg(long, value_name = "URL")]
    pub(crate) from: String,
    /// Authenticate to the other registry as this user.
    #[arg(long, value_name = "NAME", requires = "from_password_file")]
    pub(crate) from_user: Option<String>,
    /// File with the password of --from-user.
    #[arg(long, value_name = "FILE", requires = "from_user")]
    pub(crate) from_password_file: Option<PathBuf>,
    /// CA bundle (PEM) to trust for the other registry [default: the system's].
    #[arg(long, value_name = "FILE")]
    pub(crate) from_ca: Option<PathBuf>,
    /// After the import, let this registry accept new schemas. The other registry must no longer
    /// accept any.
    #[arg(long)]
    pub(crate) finish: bool,
    /// Import even if this registry has schemas of its own. An id that is already in use is
    /// refused.
    #[arg(long)]
    pub(crate) force: bool,
    /// Drop the metadata of schemas that have any and copy them anyway, so that their records can
    /// be read.
    #[arg(long)]
    pub(crate) drop_metadata: bool,
    /// Permanently delete each version here that has another id there. Records with its id can no
    /// longer be decoded.
    #[arg(long)]
    pub(crate) accept_data_loss: bool,
}

fn format(text: &str) -> Result<Format, &'static str> {
    Format::named(text.trim()).ok_or("expected avro, protobuf or json")
}
