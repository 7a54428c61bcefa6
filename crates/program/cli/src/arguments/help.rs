//! The help of `thalweg` and `thalweg cluster`, which list their commands by job, the everyday ones first.
//!
//! clap has only one heading for all subcommands. So these two commands hide theirs from clap, and get a template with our own list.
//! That definition is only for printing help: completion would leave hidden commands out.

use clap::builder::Styles;
use clap::{Command, CommandFactory as _};

use super::Cli;

pub(super) const COLUMNS_MAX: usize = 80;

/// A heading, and the names of the commands below it.
type Group = (&'static str, &'static [&'static str]);

const ROOT: &[Group] = &[
    ("Write and read", &["produce", "consume", "topic", "group", "config"]),
    ("Develop applications", &["standalone", "dev", "sample", "schema", "queue", "dlq", "txn"]),
    ("Look after a cluster", &["cluster", "doctor", "health", "export", "apply"]),
    ("Back up, move and erase data", &["backup", "bucket", "mirror", "erase", "log"]),
    ("Secure a cluster", &["security", "user", "acl", "role", "quota", "audit"]),
    ("Run a node of a cluster", &["controller", "broker", "coordinator", "gateway", "edge"]),
    ("Set up this command line", &["profile", "login", "logout", "whoami", "completions", "help"]),
];

const CLUSTER: &[Group] = &[
    ("Check the cluster", &["status", "nodes", "wait", "test", "clients", "log-dirs", "quorum"]),
    ("Remove a broker, or replace its disk", &["decommission", "replace-broker"]),
    ("Finish an upgrade", &["features"]),
    ("Move replicas and leaders", &["rebalance", "reassignments", "reassign", "elect"]),
    ("Add or remove a controller", &["add-voter", "remove-voter"]),
    ("Recover from a disaster", &["restore", "recover"]),
    ("Take single steps, as scripts do", &["fit", "shutdown-broker", "unregister-broker"]),
    ("Get help", &["help"]),
];

/// The definition of the command line, with grouped help.
pub(super) fn grouped() -> Command {
    // Only a built command has its full name, and the subcommand `help`.
    let mut root = Cli::command();
    root.build();
    let cluster = root.find_subcommand_mut("cluster").expect("`Command` has this variant");
    let of_cluster = template(cluster, CLUSTER);
    let with_template = |command: Command, template: String| {
        command.help_template(template).mut_subcommands(|it| it.hide(true))
    };
    with_template(Cli::command(), template(&mut root, ROOT))
        .mut_subcommand("cluster", |cluster| with_template(cluster, of_cluster))
}

fn template(built: &mut Command, groups: &[Group]) -> String {
    let usage = built.render_usage();
    let styles = built.get_styles();
    let header = styles.get_header();
    let width = built.get_subcommands().map(|it| it.get_name().len()).max().unwrap_or(0);
    let mut text = format!("{{about-with-newline}}\n{}\n\n", usage.ansi());
    for (heading, names) in groups {
        text += &format!("{header}{heading}:{header:#}\n");
        let commands = names.iter().filter_map(|name| built.find_subcommand(name));
        text.extend(commands.map(|command| row(command, width, styles)));
        text.push('\n');
    }
    text + "{all-args}{after-help}"
}

/// The command's name in a column of `width`, and its summary beside it.
fn row(command: &Command, width: usize, styles: &Styles) -> String {
    let (name, literal) = (command.get_name(), styles.get_literal());
    let indent = width + 4;
    let mut lines: Vec<String> = Vec::new();
    for word in command.get_about().map(ToString::to_string).unwrap_or_default().split(' ') {
        match lines.last_mut().filter(|line| indent + line.len() + word.len() < COLUMNS_MAX) {
            Some(line) => line.extend([" ", word]),
            None => lines.push(word.to_owned()),
        }
    }
    let summary = lines.join(&format!("\n{}", " ".repeat(indent)));
    format!("  {literal}{name}{literal:#}{}  {summary}\n", " ".repeat(width - name.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let mut root = Cli::command();
        root.build();
        let cluster = root.find_subcommand("cluster").unwrap();
        for (command, groups) in [(&root, ROOT), (cluster, CLUSTER)] {
            let mut defined: Vec<_> = command.get_subcommands().map(Command::get_name).collect();
            let mut listed: Vec<_> = groups.iter().flat_map(|it| it.1.iter().copied()).collect();
            defined.sort_unstable();
            listed.sort_unstable();
            assert_eq!(listed, defined, "the groups of `{}`", command.get_name());
        }
    }

    #[test]
    fn every_way_to_ask_for_help_shows_the_groups_in_order_and_then_the_flags() {
        for (path, groups) in [("", ROOT), ("cluster", CLUSTER)] {
            for asked in ["PATH", "PATH -h", "PATH --help", "help PATH", "PATH help"] {
                let line = format!("thalweg {}", asked.replace("PATH", path));
                let help = grouped().try_get_matches_from(line.split_whitespace()).unwrap_err();
                let help = help.to_string();
                let (commands, flags) = help.split_once("\nOptions:\n").expect(&line);
                let shown = commands.lines().filter_map(|line| {
                    let name = line.strip_prefix("  ").and_then(|rest| rest.split(' ').next());
                    name.or_else(|| line.strip_suffix(':')).filter(|it| !it.is_empty())
                });
                let wanted = groups.iter().flat_map(|it| [&[it.0][..], it.1].concat());
                assert_eq!(Vec::from_iter(shown), Vec::from_iter(wanted), "{line}");
                assert!(commands.contains("[OPTIONS] <COMMAND>"), "{help}");
                assert!(flags.contains("\nConnection:\n"), "{help}");
            }
        }
    }
}
