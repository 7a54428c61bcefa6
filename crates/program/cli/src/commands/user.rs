//! `thalweg user` and `thalweg whoami`.

pub(crate) mod arguments;

use std::io::{self, IsTerminal as _};
use std::path::Path;

use serde_json::json;
use thalweg_proto::security::v1 as proto;
use thalweg_settings::Secret;
use thalweg_types::Timestamp;

use crate::arguments::OutputFormat;
use crate::arguments::connection::{ask, read_secret};
use crate::arguments::values::Bootstrap;
use crate::client::{Failure, Server};
use crate::commands::acl;
use crate::commands::consume::render::time;
use crate::output;
use arguments::{Password, User};

pub(crate) async fn run(bootstrap: &Bootstrap, command: User) -> Result<(), Failure> {
    let server = Server::at(bootstrap)?;
    match command {
        User::Add(arguments) => set(&server, bootstrap, arguments, proto::Expect::New).await,
        User::Passwd(arguments) => {
            set(&server, bootstrap, arguments, proto::Expect::Existing).await
        }
        User::Delete { name, keep_rights, output } => {
            delete(&server, name, keep_rights, output.format).await
        }
        User::List(output) => list(&server, output.format).await,
    }
}

pub(crate) async fn whoami(bootstrap: &Bootstrap, format: OutputFormat) -> Result<(), Failure> {
    let server = Server::at(bootstrap)?;
    let me = server.answer(server.security().who_am_i(proto::WhoAmIRequest {}).await)?;
    let mode = acl::mode_name(me.mode());
    let facts = json!({
        "principal": me.principal,
        "proof": me.proof,
        "groups": me.groups,
        "roles": me.roles,
        "host": me.host,
        "end_ms": me.end_ms,
        "mode": mode,
    });
    let until = output::known(me.end_ms.map(|ms| time(Timestamp(ms))));
    let (roles, groups) = (output::listed(&me.roles), output::listed(&me.groups));
    let row = vec![me.principal, me.proof, roles, groups, me.host, until, mode.to_owned()];
    let heading = ["principal", "proof", "roles", "groups", "host", "until", "acl mode"];
    Ok(output::write(format, &facts, &heading, vec![row])?)
}

async fn set(
    server: &Server,
    bootstrap: &Bootstrap,
    arguments: Password,
    expect: proto::Expect,
) -> Result<(), Failure> {
    let Password { name, new_password_file, iterations, output } = arguments;
    bootstrap.check_private().map_err(Failure::Usage)?;
    let password = new_password(&name, new_password_file.as_deref()).map_err(Failure::Usage)?;
    let request = proto::SetPasswordRequest {
        name: name.clone(),
        password: password.expose().to_owned(),
        iterations,
        expect: expect.into(),
    };
    server.answer(server.security().set_password(request).await)?;
    let result = if expect == proto::Expect::New { "added" } else { "changed" };
    let facts = json!({ "name": name, "result": result });
    let rows = vec![vec![name, result.to_owned()]];
    Ok(output::write(output.format, &facts, &["user", "result"], rows)?)
}

fn new_password(user: &str, file: Option<&Path>) -> Result<Secret, String> {
    if let Some(file) = file {
        return read_secret("--new-password-file", file);
    }
    if !io::stdin().is_terminal() {
        return Secret::from_file(Path::new("/dev/stdin")).map_err(|error| {
            let problem = error.problem;
            format!("cannot use standard input as the password: {problem}; see --new-password-file")
        });
    }
    let password = ask(&format!("New password of {user}: "))?;
    if ask("The same again: ")? == password {
        Ok(password)
    } else {
        Err("the two passwords differ; nothing was changed".to_owned())
    }
}

async fn delete(
    server: &Server,
    name: String,
    keep_rights: bool,
    format: OutputFormat,
) -> Result<(), Failure> {
    let request = proto::DeleteUserRequest { name: name.clone(), remove_rights: !keep_rights };
    let deleted = server.answer(server.security().delete_user(request).await)?;
    let rules: Vec<_> = deleted.removed_rules.iter().map(acl::rule_facts).collect();
    let facts = json!({ "name": name, "removed_rules": rules, "left_roles": deleted.left_roles });
    let roles = output::listed(&deleted.left_roles);
    let row = vec![name, "deleted".to_owned(), rules.len().to_string(), roles];
    Ok(output::write(
        format,
        &facts,
        &["user", "result", "rules removed", "roles left"],
        vec![row],
    )?)
}

async fn list(server: &Server, format: OutputFormat) -> Result<(), Failure> {
    let users =
        server.answer(server.security().list_users(proto::ListUsersRequest {}).await)?.users;
    let facts = users.iter().map(
        |user| json!({ "name": user.name, "mechanisms": user.mechanisms, "roles": user.roles }),
    );
    let rows = users.iter().map(|user| {
        vec![user.name.clone(), output::listed(&user.mechanisms), output::listed(&user.roles)]
    });
    let facts: Vec<_> = facts.collect();
    Ok(output::write(format, &facts, &["user", "mechanisms", "roles"], rows.collect())?)
}
