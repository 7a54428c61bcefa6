//! `thalweg completions`, and the answers to the scripts that it writes.
//!
//! clap's scripts complete commands and flags. In bash, zsh and fish they first call this program, which completes names:
//!
//! ```text
//!   script ──► thalweg __names SHELL BEFORE LINE [REPLACED] ──► line ──► slot ──► names ──► candidates
//! ```
//!
//! `BEFORE` is `LINE` up to the cursor, and `REPLACED` is the end of it that bash replaces. The answer is empty if no name belongs at the
//! cursor. Otherwise its first line is `word`, or `part` if the user has to go on with the word, and each further line is a candidate.
//! Users keep their scripts when they upgrade, so this exchange must stay as it is.
//!
//! clap's own dynamic completion is not used, because it does not quote names for bash, and does not show a completer the other flags.

mod line;
mod names;
mod script;
mod slot;

use std::env;
use std::io::Write as _;

use thalweg_notation::hidden::is_hidden;

use self::line::CommandLine;
use self::slot::Slot;
use crate::pipes::Stdout;

pub(crate) use script::write_script;

/// The first argument of a script's call. It is no command of clap's, so neither the help nor the scripts offer it.
const REQUEST: &str = "__names";

/// Shells take seconds to list many more.
const CANDIDATES_MAX: usize = 1000;

/// Answers if a completion script has started this process. Returns whether one has.
pub(crate) fn answer_script() -> bool {
    let mut arguments = env::args_os().skip(1);
    if arguments.next().is_none_or(|first| first != REQUEST) {
        return false;
    }
    let arguments: Vec<_> = arguments.map(|it| it.to_string_lossy().into_owned()).collect();
    if let Some(answer) = answer(&arguments) {
        // A message would land in the line that the user is typing.
        Stdout.write_all(answer.as_bytes()).ok();
    }
    true
}

fn answer(arguments: &[String]) -> Option<String> {
    let [shell, before, whole, replaced @ ..] = arguments else { return None };
    let line = CommandLine::parse(before, whole.strip_prefix(before.as_str())?)?;
    let slot = Slot::at_cursor(&line)?;
    let suffix = slot.kind.suffix();
    // Such as `--topic=`.
    let flag = line.typed().strip_suffix(slot.prefix.as_str())?;
    let mut names = names::of(&slot);
    names.retain(|name| {
        // Any client can name a group so that it would control the terminal, or would be taken for a flag.
        let is_harmful = name.contains(is_hidden) || flag.is_empty() && name.starts_with('-');
        !is_harmful && name.starts_with(&slot.prefix)
    });
    let candidate = |name: &String| match (shell.as_str(), replaced) {
        // The other shells quote what they insert.
        ("bash", [replaced, ..]) => {
            Some(format!("{replaced}{}{suffix}", line.quoted(&name[slot.prefix.len()..])?))
        }
        ("zsh", _) => Some(format!("{flag}{name}{suffix}")),
        _ => Some(format!("{name}{suffix}")),
    };
    let candidates = bounded(names.iter().filter_map(candidate).collect());
    let heading = if suffix.is_empty() { "word" } else { "part" };
    Some(candidates.iter().fold(format!("{heading}\n"), |text, it| text + it + "\n"))
}

/// The last one always stays, because a shell inserts what all candidates have in common.
fn bounded(mut candidates: Vec<String>) -> Vec<String> {
    candidates.sort_unstable();
    candidates.dedup();
    if candidates.len() > CANDIDATES_MAX {
        candidates.drain(CANDIDATES_MAX - 1..candidates.len() - 1);
    }
    candidates
}

#[cfg(test)]
mod tests;
