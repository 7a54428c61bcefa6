//! `thalweg quota`: set, delete, list.

pub(crate) mod arguments;

use std::collections::BTreeMap;

use serde_json::json;
use thalweg_metadata_core::access::QuotaKind;
use thalweg_proto::security::v1 as proto;

use crate::arguments::OutputFormat;
use crate::arguments::values::Bootstrap;
use crate::client::{Failure, Server};
use crate::output;
use arguments::{DEFAULT, Entity, Quota};

pub(crate) async fn run(bootstrap: &Bootstrap, command: Quota) -> Result<(), Failure> {
    let server = Server::at(bootstrap)?;
    match command {
        Quota::Set { entity, rates, output } => {
            set(&server, on_the_wire(entity), &rates, output.format).await
        }
        Quota::Delete { entity, kinds, output } => {
            delete(&server, on_the_wire(entity), &kinds, output.format).await
        }
        Quota::List(output) => write(output.format, &all(&server).await?),
    }
}

/// Prints the entity's quotas as they are afterwards.
async fn set(
    server: &Server,
    entity: Option<proto::QuotaEntity>,
    rates: &[(QuotaKind, f64)],
    format: OutputFormat,
) -> Result<(), Failure> {
    let mut request = proto::AlterQuotasRequest { entity: entity.clone(), ..Default::default() };
    for (kind, rate) in rates {
        if request.set.insert(kind.name().to_owned(), *rate).is_some() {
            return Err(Failure::Usage(format!("{kind} is given more than once")));
        }
    }
    server.answer(server.security().alter_quotas(request).await)?;
    let mut quotas = all(server).await?;
    quotas.retain(|quota| quota.entity == entity);
    write(format, &quotas)
}

/// Prints what it has deleted.
async fn delete(
    server: &Server,
    entity: Option<proto::QuotaEntity>,
    kinds: &[QuotaKind],
    format: OutputFormat,
) -> Result<(), Failure> {
    let quota = all(server).await?.into_iter().find(|quota| quota.entity == entity);
    let mut quota = quota.unwrap_or_default();
    quota.values.retain(|name, _| kinds.is_empty() || kinds.iter().any(|it| it.name() == name));
    if quota.values.is_empty() {
        return Err(Failure::Found("there is no such quota; see `thalweg quota list`".to_owned()));
    }
    let remove = quota.values.keys().cloned().collect();
    let request = proto::AlterQuotasRequest { entity, remove, ..Default::default() };
    server.answer(server.security().alter_quotas(request).await)?;
    write(format, &[quota])
}

pub(super) async fn all(server: &Server) -> Result<Vec<proto::Quota>, Failure> {
    let described = server.security().describe_quotas(proto::DescribeQuotasRequest {}).await;
    Ok(server.answer(described)?.quotas)
}

fn on_the_wire(entity: Entity) -> Option<proto::QuotaEntity> {
    let part = |name: String| proto::QuotaName { name: (name != DEFAULT).then_some(name) };
    let user = entity.for_user.map(|it| it.strip_prefix("User:").unwrap_or(&it).to_owned());
    Some(proto::QuotaEntity {
        user: user.map(part),
        client_id: entity.for_client_id.map(part),
        ip: entity.for_ip.map(part),
    })
}

fn write(format: OutputFormat, quotas: &[proto::Quota]) -> Result<(), Failure> {
    let (mut facts, mut rows) = (Vec::new(), Vec::new());
    for quota in quotas {
        let proto::QuotaEntity { user, client_id, ip } = quota.entity.clone().unwrap_or_default();
        let names = [user, client_id, ip]
            .map(|part| part.map(|part| part.name.unwrap_or_else(|| DEFAULT.to_owned())));
        for (name, rate) in quota.values.iter().collect::<BTreeMap<_, _>>() {
            let [user, client_id, ip] = &names;
            facts.push(json!({ "user": user, "client_id": client_id, "ip": ip, "quota": name, "rate": rate }));
            let cells = names.iter().map(|name| output::known(name.as_ref()));
            rows.push(cells.chain([name.clone(), rate.to_string()]).collect());
        }
    }
    Ok(output::write(format, &facts, &["user", "client id", "ip", "quota", "rate"], rows)?)
}
