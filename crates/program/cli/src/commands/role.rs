//! `thalweg role`: add, remove, list.

pub(crate) mod arguments;

use serde_json::json;
use thalweg_proto::security::v1 as proto;

use crate::arguments::OutputFormat;
use crate::arguments::values::Bootstrap;
use crate::client::{Failure, Server};
use crate::commands::acl::Change;
use crate::output;
use arguments::{Members, Role};

pub(crate) async fn run(bootstrap: &Bootstrap, command: Role) -> Result<(), Failure> {
    let server = Server::at(bootstrap)?;
    match command {
        Role::Add(members) => alter(&server, Change::Add, members).await,
        Role::Remove(members) => alter(&server, Change::Remove, members).await,
        Role::List(output) => list(&server, output.format).await,
    }
}

async fn alter(server: &Server, change: Change, arguments: Members) -> Result<(), Failure> {
    let Members { role, members, output } = arguments;
    let (add, remove) = match change {
        Change::Add => (members, Vec::new()),
        Change::Remove => (Vec::new(), members),
    };
    let request = proto::AlterRoleRequest { name: role.clone(), add, remove };
    let results = server.answer(server.security().alter_role(request).await)?.results;
    let (mut facts, mut rows, mut outcomes) = (Vec::new(), Vec::new(), Vec::new());
    for proto::MemberResult { principal, changed, error } in results {
        let outcome = change.outcome(changed, error);
        facts.push(json!({ "role": role, "member": principal, "result": outcome.name() }));
        rows.push(vec![role.clone(), principal, outcome.name().to_owned()]);
        outcomes.push(outcome);
    }
    output::write(output.format, &facts, &["role", "member", "result"], rows)?;
    Change::conclude(outcomes, "thalweg role list")
}

async fn list(server: &Server, format: OutputFormat) -> Result<(), Failure> {
    let roles =
        server.answer(server.security().list_roles(proto::ListRolesRequest {}).await)?.roles;
    let facts: Vec<_> =
        roles.iter().map(|role| json!({ "name": role.name, "members": role.members })).collect();
    let rows = roles
        .iter()
        .flat_map(|role| role.members.iter().map(|member| vec![role.name.clone(), member.clone()]));
    Ok(output::write(format, &facts, &["role", "member"], rows.collect())?)
}
