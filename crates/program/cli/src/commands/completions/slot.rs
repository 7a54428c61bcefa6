//! Finds out which kind of name belongs at the cursor.
//!
//! clap parses the line with a marker at the cursor, so the line means here what it will mean when it is run.

use std::any::TypeId;

use clap::error::ErrorKind;
use clap::{Arg, ArgMatches, Command, CommandFactory as _, value_parser};
use thalweg_types::TopicName;

use super::line::CommandLine;
use crate::arguments::Cli;
use crate::arguments::connection::innermost;

/// No argument of a process can contain it.
const MARKER: char = '\0';

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Topic,
    /// The topic of `TOPIC:PARTITION`.
    Partition,
    DeletedTopic,
    Group,
    Queue,
    Profile,
    Config(Owner, Change),
    /// A name that cannot be listed, such as that of a new topic.
    Unlisted,
}

/// Whose configs are meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner {
    Topic,
    Group,
    Broker,
    AllBrokers,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    Set,
    Unset,
    /// Adds items to a list, or removes some.
    Items,
}

pub(super) struct Slot {
    pub(super) kind: Kind,
    /// What is typed of the name.
    pub(super) prefix: String,
    /// `None` if the line has a mistake, behind which a flag may name another cluster than the default.
    pub(super) matches: Option<ArgMatches>,
}

impl Slot {
    /// `None` if no name belongs there.
    pub(super) fn at_cursor(line: &CommandLine) -> Option<Self> {
        let mut words = line.words.clone();
        words[line.cursor].push(MARKER);
        let root = Cli::command();
        let lenient = root.clone().args_override_self(true).mut_subcommands(taking_any_text);
        let matches = lenient.clone().ignore_errors(true).try_get_matches_from(&words).ok()?;
        let (mut command, mut path, mut level) = (&root, Vec::new(), &matches);
        while let Some((name, below)) = level.subcommand() {
            (command, level) = (command.find_subcommand(name)?, below);
            path.push(name);
        }
        let (argument, (position, prefix)) = (command.get_arguments().chain(root.get_arguments()))
            .find_map(|argument| Some((argument, marked(level, argument)?)))?;
        let kind = match path[..] {
            ["config", verb] if argument.is_positional() && argument.get_id() != "kind" => {
                in_config_command(verb, position, &matches)?
            }
            _ => Kind::of(&path, argument)?,
        };
        // clap finds these mistakes only after it has read every word.
        let is_read = lenient.try_get_matches_from(&words).err().is_none_or(|error| {
            matches!(
                error.kind(),
                ErrorKind::MissingRequiredArgument
                    | ErrorKind::ArgumentConflict
                    | ErrorKind::MissingSubcommand
            )
        });
        Some(Self { kind, prefix, matches: is_read.then_some(matches) })
    }
}

impl Kind {
    /// What an argument of the command at `path` takes.
    pub(super) fn of(path: &[&str], argument: &Arg) -> Option<Self> {
        let value_name = argument.get_value_names().and_then(<[_]>::first);
        let value_name = value_name.map_or("", |name| name.as_str());
        Some(match (path, argument.get_id().as_str()) {
            (["topic" | "queue", "create"], "name") | (["topic", "restore"], "new_name") => {
                Self::Unlisted
            }
            (["topic", "restore"], "name") => Self::DeletedTopic,
            (["topic", "create"], "configs") => Self::Config(Owner::Topic, Change::Set),
            (["queue", _], "name") | (["dlq", _], "group") | (_, "queue") => Self::Queue,
            (["profile", _], "name") | (_, "profile") => Self::Profile,
            (["acl", _], "topic") => Self::Topic,
            (["acl", _], "group") => Self::Group,
            _ if argument.get_value_parser().type_id() == TypeId::of::<TopicName>() => Self::Topic,
            _ if value_name.starts_with("TOPIC:") => Self::Partition,
            _ if value_name == "GROUP" => Self::Group,
            _ => return None,
        })
    }

    /// What follows the name within its word.
    pub(super) fn suffix(self) -> &'static str {
        match self {
            Self::Partition => ":",
            Self::Config(_, Change::Set | Change::Items) => "=",
            _ => "",
        }
    }
}

/// A value that is unfinished or wrong must not end the parsing.
fn taking_any_text(command: Command) -> Command {
    let lenient = |argument: Arg| match argument.get_action().takes_values() {
        true => argument.value_parser(value_parser!(String)),
        false => argument,
    };
    command.mut_args(lenient).mut_subcommands(taking_any_text)
}

/// The position and the text of the argument's value that ends at the cursor.
fn marked(matches: &ArgMatches, argument: &Arg) -> Option<(usize, String)> {
    let values = matches.try_get_raw(argument.get_id().as_str()).ok()??;
    values.enumerate().find_map(|(position, value)| {
        Some((position, value.to_str()?.strip_suffix(MARKER)?.to_owned()))
    })
}

/// The words of `thalweg config` depend on the resource type before them.
fn in_config_command(verb: &str, position: usize, matches: &ArgMatches) -> Option<Kind> {
    let (owner, name) = match innermost(matches).get_one::<String>("kind")?.as_str() {
        "topic" => (Owner::Topic, Kind::Topic),
        "group" => (Owner::Group, Kind::Group),
        "broker" => (Owner::Broker, Kind::Unlisted),
        "cluster" => (Owner::AllBrokers, Kind::Unlisted),
        _ => return None,
    };
    Some(match verb {
        "describe" => name,
        _ if position == 0 && owner != Owner::AllBrokers => name,
        "set" => Kind::Config(owner, Change::Set),
        "unset" => Kind::Config(owner, Change::Unset),
        _ => Kind::Config(owner, Change::Items),
    })
}
