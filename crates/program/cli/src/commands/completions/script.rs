//! The completion scripts: clap's, with a function that asks the program for names.
//!
//! No function evaluates or expands what the program answers.

use std::collections::BTreeSet;
use std::io::{self, Write as _};

use clap::{Command, CommandFactory as _};
use clap_complete::Shell;

use super::slot::Kind;
use crate::arguments::Cli;
use crate::pipes::Stdout;

/// The first line of clap's function for bash and zsh.
const ENTRY: &str = "_thalweg() {\n";

/// It runs on bash 3.2 too, which macOS has, and which lacks `mapfile` and `compopt`.
const BASH: &str = r#"_thalweg_names() {
    local heading name program=$1
    [[ $program == '~/'* ]] && program=$HOME/${program:2}
    COMPREPLY=()
    {
        IFS= read -r heading || return 1
        while IFS= read -r name; do COMPREPLY+=("$name"); done
    } < <("$program" __names bash "${COMP_LINE:0:COMP_POINT}" "$COMP_LINE" "$2" </dev/null 2>/dev/null)
    compopt +o default +o bashdefault 2>/dev/null
    [[ $heading == part ]] && compopt -o nospace 2>/dev/null
    return 0
}

_thalweg() {
    _thalweg_names "$@" && return 0
"#;

const ZSH: &str = r#"_thalweg_names() {
    local program=${${(Q)words[1]}/#\~\//$HOME/}
    local before="${(j: :)words[1,CURRENT-1]} $QIPREFIX$PREFIX"
    local line="$before ${(j: :)words[CURRENT+1,-1]}"
    local -a answer suffix expl
    answer=(${(f)"$("$program" __names zsh "$before" "$line" </dev/null 2>/dev/null)"})
    (( $#answer )) || return 1
    [[ $answer[1] == part ]] && suffix=(-S '')
    shift answer
    _wanted names expl name compadd "${suffix[@]}" -a answer
    return 0
}

_thalweg() {
    _thalweg_names && return 0
"#;

const FISH: &str = r#"
function __fish_thalweg_takes_name
    set -l program (string replace -r '^~/' "$HOME/" -- (commandline -opc)[1])
    command -q -- $program; or return
    set -l before (commandline -cp | string collect)
    set -l line (commandline -p | string collect)
    set -g __fish_thalweg_answer (command $program __names fish "$before" "$line" </dev/null 2>/dev/null)
    set -q __fish_thalweg_answer[1]
end

"#;

const FISH_RULE: &str =
    "complete -c thalweg -n __fish_thalweg_takes_name -f -a '$__fish_thalweg_answer[2..-1]'";

/// Writes the completion script of `shell` to standard output.
pub(crate) fn write_script(shell: Shell) -> io::Result<()> {
    // The generator panics if a write fails.
    let mut generated = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "thalweg", &mut generated);
    let generated = String::from_utf8_lossy(&generated);
    let script = match shell {
        Shell::Bash => generated.replacen(ENTRY, BASH, 1),
        // With two colons, zsh completes no flag after a list of values, as in `consume orders --from`.
        Shell::Zsh => generated.replacen(ENTRY, ZSH, 1).replace("\n'*::", "\n'*:"),
        Shell::Fish => {
            // For the value of a flag, fish uses only the rules that name that flag.
            let flags = String::from_iter(flags_with_names(&Cli::command(), &[]));
            format!("{generated}{FISH}{FISH_RULE}\n{FISH_RULE} -r{flags}\n")
        }
        _ => generated.into_owned(),
    };
    Stdout.write_all(script.as_bytes())
}

/// As options of fish's `complete`.
fn flags_with_names(command: &Command, path: &[&str]) -> BTreeSet<String> {
    let mut flags = BTreeSet::new();
    for argument in command.get_arguments().filter(|it| Kind::of(path, it).is_some()) {
        flags.extend(argument.get_long().map(|long| format!(" -l {long}")));
        flags.extend(argument.get_short().map(|short| format!(" -s {short}")));
    }
    for below in command.get_subcommands() {
        flags.extend(flags_with_names(below, &[path, &[below.get_name()]].concat()));
    }
    flags
}
