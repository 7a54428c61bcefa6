//! The commands that a refusal suggests.
//!
//! An operator pastes these commands into a shell, and the client chose the names in them. So every word is quoted, and no command is
//! suggested for a name that would act as a wildcard, or that a terminal would not display faithfully.

use std::borrow::Cow;

use thalweg_metadata_core::access::{Pattern, Rule, WILDCARD};
use thalweg_types::access::{Operation, ResourceType, Right};

/// With a longer name, the command would be truncated in the message of a gRPC error.
const NAME_BYTES_MAX: usize = 255;

const UUID_BYTES: usize = 36;

/// The command that grants `right` to `principal` and nothing more; `None` if there is no such command.
pub fn allow_command(principal: &str, right: Right<'_>) -> Option<String> {
    // In an ACL, these are wildcards.
    if right.name == WILDCARD || principal.ends_with(":*") {
        return None;
    }
    command("allow", principal, right.operation, right.resource, right.name)
}

/// The command that lets a producer use this transactional id. Frameworks end their ids with a counter or a UUID, so such an id gets an ACL
/// for its prefix.
pub(super) fn transact_command(principal: &str, id: &str) -> Option<String> {
    let mut stem = id.trim_end_matches(|it: char| it.is_ascii_digit() || it == '-');
    // Kafka Streams puts a UUID before the counter.
    let starts = id.char_indices().map(|(at, _)| at);
    let mut uuids = starts.filter(|at| id.get(*at..*at + UUID_BYTES).is_some_and(is_uuid));
    if let Some(at) = uuids.next() {
        stem = &id[..at];
    }
    let prefix = id.get(..stem.len() + usize::from(id[stem.len()..].starts_with('-')))?;
    if stem.is_empty() || prefix == id {
        allow_command(principal, Operation::Write.on_transactional_id(id))
    } else {
        allow_command(principal, Operation::Write.on_transactional_id(prefix))
            .map(|command| command + " --prefix")
    }
}

fn is_uuid(text: &str) -> bool {
    let is_hex = |part: &str| part.bytes().all(|byte| byte.is_ascii_hexdigit());
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && text.split('-').all(is_hex)
}

/// The command that removes a deny ACL.
pub(super) fn remove_command(deny: &Rule) -> Option<String> {
    let mut words = command("remove", &deny.principal, deny.operation, deny.resource, &deny.name)?;
    if deny.pattern == Pattern::Prefix {
        words.push_str(" --prefix");
    }
    if !deny.host.is_any() {
        words = format!("{words} --host {}", quoted(deny.host.as_str())?);
    }
    Some(words + " --deny")
}

fn command(
    verb: &str,
    principal: &str,
    operation: Operation,
    resource: ResourceType,
    name: &str,
) -> Option<String> {
    let start = format!("thalweg acl {verb} {} {operation}", quoted(principal)?);
    let flag = match resource {
        ResourceType::Cluster => return Some(start + " --cluster"),
        ResourceType::Topic => "--topic",
        ResourceType::Group => "--group",
        ResourceType::TransactionalId => "--transactional-id",
        ResourceType::DelegationToken => "--delegation-token",
        ResourceType::User => "--on-user",
    };
    // As a word of its own, such a name would be read as a flag.
    let between = if name.starts_with('-') { '=' } else { ' ' };
    Some(format!("{start} {flag}{between}{}", quoted(name)?))
}

/// One word of a POSIX shell.
fn quoted(word: &str) -> Option<Cow<'_, str>> {
    let is_shown = |one: char| one.is_alphanumeric() || one.is_ascii_graphic() || one == ' ';
    // A backslash is doubled within the quotes, so the command would seem to name something else.
    let is_usable = word.chars().all(is_shown) && !word.contains('\\');
    shlex::try_quote(word).ok().filter(|_| is_usable && (1..=NAME_BYTES_MAX).contains(&word.len()))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_shell_passes_every_name_on_as_it_is() {
        let names = ["a b", "it's", "$(echo x)", "`echo x`", "a;b|c&d", "\"", "~", "a*", "größe"];
        let principal = "User:CN=a b,O='c'";
        for name in names {
            let command = allow_command(principal, Operation::Read.on_group(name)).unwrap();
            let script = format!("thalweg() {{ printf '%s\\n' \"$@\"; }}; {command}");
            let printed = Command::new("sh").args(["-c", &script]).output().unwrap().stdout;
            let expected = format!("acl\nallow\n{principal}\nRead\n--group\n{name}\n");
            assert_eq!(String::from_utf8(printed).unwrap(), expected);
        }
    }

    #[test]
    fn usual_names_need_no_quotes() {
        let command = |right| allow_command("User:alice", right).unwrap();
        let start = "thalweg acl allow User:alice";
        assert_eq!(command(Operation::Write.on_topic("a.b")), format!("{start} Write --topic a.b"));
        assert_eq!(command(Operation::Read.on_group("-g")), format!("{start} Read --group=-g"));
        assert_eq!(command(Operation::Alter.on_cluster()), format!("{start} Alter --cluster"));
    }

    #[test]
    fn a_generated_transactional_id_gets_a_rule_for_its_prefix() {
        for (id, named) in [
            ("billing", "billing"),
            ("7", "7"),
            ("tx-0", "tx- --prefix"),
            ("flink-3-1842", "flink- --prefix"),
            ("app-3f1c2a9e-77b0-4c1d-9e55-0a1b2c3d4e5f-1", "app- --prefix"),
        ] {
            let expected = format!("thalweg acl allow User:a Write --transactional-id {named}");
            assert_eq!(transact_command("User:a", id), Some(expected));
        }
    }

    #[test]
    fn there_is_no_command_that_grants_more_than_it_shows() {
        for name in ["*", "", "a\nb", "a\u{1b}[2K", "a\u{202e}b", "a\\", &"x".repeat(256)] {
            assert_eq!(allow_command("User:a", Operation::Read.on_group(name)), None, "{name:?}");
        }
        assert_eq!(allow_command("User:*", Operation::Read.on_group("g")), None);
    }
}
