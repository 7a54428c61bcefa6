//! `thalweg profile`: list, use, clear.

pub(crate) mod arguments;

use std::env;
use std::io::Write as _;

use serde_json::json;
use thalweg_notation::hidden;

use crate::arguments::OutputFormat;
use crate::arguments::connection::profile::Profiles;
use crate::arguments::connection::user_name;
use crate::arguments::values::Bootstrap;
use crate::client::Failure;
use crate::output;
use crate::pipes::Stdout;
use arguments::Profile;

/// Stands for a value that no command would accept. It is not shown, because it may contain a password (S8).
const INVALID: &str = "(invalid)";

pub(crate) fn run(command: Profile) -> Result<(), Failure> {
    let profiles = Profiles::find().map_err(Failure::Usage)?;
    match command {
        Profile::List(output) => list(&profiles, output.format),
        Profile::Use { name } => {
            profiles.load(&name).map_err(Failure::Usage)?;
            profiles.set_current(Some(&name)).map_err(Failure::Incomplete)?;
            warn_of_variables();
            Ok(writeln!(Stdout, "the current profile is {}", hidden::escaped(&name, &[]))?)
        }
        Profile::Clear => {
            profiles.set_current(None).map_err(Failure::Incomplete)?;
            Ok(writeln!(Stdout, "there is no current profile")?)
        }
    }
}

/// It shows no paths, because someone may have put a secret in place of one (S8).
fn list(profiles: &Profiles, format: OutputFormat) -> Result<(), Failure> {
    let all = profiles.all().map_err(Failure::Usage)?;
    let current = profiles.current().map_err(Failure::Usage)?;
    match &current {
        Some(name) if all.contains_key(name) => warn_of_variables(),
        Some(name) => eprintln!("thalweg: the current profile {name:?} is not in the file"),
        None => {}
    }
    let (mut facts, mut rows) = (Vec::new(), Vec::new());
    for (name, profile) in all {
        let is_current = current.as_ref() == Some(&name);
        let bootstrap = profile.bootstrap.map(|text| match text.parse::<Bootstrap>() {
            Ok(_) => text,
            Err(_) => INVALID.to_owned(),
        });
        let user = profile.user.map(|text| user_name(&text).unwrap_or_else(|_| INVALID.to_owned()));
        facts.push(
            json!({ "name": name, "current": is_current, "bootstrap": bootstrap, "user": user }),
        );
        let mark = output::known(is_current.then_some("yes"));
        rows.push(vec![name, mark, output::known(bootstrap), output::known(user)]);
    }
    Ok(output::write(format, &facts, &["name", "current", "bootstrap", "user"], rows)?)
}

fn warn_of_variables() {
    for name in ["THALWEG_CLI_PROFILE", "THALWEG_BOOTSTRAP"] {
        if env::var_os(name).is_some() {
            eprintln!("thalweg: commands do not use the current profile while {name} is set");
        }
    }
}
