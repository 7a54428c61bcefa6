//! `thalweg audit`: list, verify.

pub(crate) mod arguments;

use std::io::{self, Write as _};

use serde_json::{Value, json};
use thalweg_proto::security::v1 as proto;
use thalweg_rpc::turn_page;
use thalweg_types::Timestamp;

use crate::arguments::OutputFormat;
use crate::arguments::values::Bootstrap;
use crate::client::{Failure, Server};
use crate::commands::acl::{operation_name, resource_name};
use crate::commands::consume::render::time;
use crate::output;
use arguments::{Audit, Events};

/// The server's limit. Each page is printed as a table of its own, so that a long log needs no more memory.
const PAGE: u32 = 10_000;

const HEADING: [&str; 8] =
    ["time", "kind", "principal", "host", "count", "node", "action", "detail"];

pub(crate) async fn run(bootstrap: &Bootstrap, command: Audit) -> Result<(), Failure> {
    let server = Server::at(bootstrap)?;
    match command {
        Audit::List(arguments) => crate::client::while_read(list(&server, arguments)).await,
        Audit::Verify(output) => verify(&server, output.format).await,
    }
}

async fn list(server: &Server, arguments: Events) -> Result<(), Failure> {
    let mut request = proto::ListAuditEventsRequest {
        since_ms: arguments.since.map_or(0, |since| since.0.0),
        principal: arguments.principal.unwrap_or_default(),
        kinds: arguments.kinds,
        page_size: PAGE,
        page_token: String::new(),
    };
    let mut has_heading = false;
    loop {
        let page = server.answer(server.security().list_audit_events(request.clone()).await)?;
        let is_last = page.next_page_token.is_empty();
        let mut out = io::stdout().lock();
        match arguments.output.format {
            OutputFormat::Json => {
                page.events.iter().try_for_each(|event| writeln!(out, "{}", facts(event)))?;
            }
            OutputFormat::Table if !page.events.is_empty() || (is_last && !has_heading) => {
                let table = output::table(&HEADING, page.events.iter().map(row).collect());
                let mut lines = table.lines().skip(usize::from(has_heading));
                lines.try_for_each(|line| writeln!(out, "{line}"))?;
                has_heading = true;
            }
            OutputFormat::Table => {}
        }
        if !turn_page(&mut request.page_token, page.next_page_token)
            .map_err(|it| server.failed(it))?
        {
            return Ok(out.flush()?);
        }
    }
}

fn facts(event: &proto::AuditEvent) -> Value {
    let has_right = event.operation != 0;
    json!({
        "offset": event.offset,
        "time_ms": event.time_ms,
        "count": event.count,
        "node": event.node,
        "kind": event.kind,
        "principal": event.principal,
        "groups": event.groups,
        "host": event.host,
        "listener": event.listener,
        "action": event.action,
        "operation": has_right.then(|| operation_name(event.operation)),
        "resource": has_right.then(|| resource_name(event.resource_type)),
        "name": has_right.then_some(&event.name),
        "detail": event.detail,
    })
}

fn row(event: &proto::AuditEvent) -> Vec<String> {
    let action = match event.operation {
        0 => event.action.clone(),
        code => {
            let resource = resource_name(event.resource_type);
            format!("{} {resource} {}", operation_name(code), event.name)
        }
    };
    let cells = [
        time(Timestamp(event.time_ms)),
        event.kind.clone(),
        event.principal.clone(),
        event.host.clone(),
        event.count.to_string(),
        event.node.clone(),
        action,
        event.detail.clone(),
    ];
    cells.map(|cell| output::known(Some(cell).filter(|cell| !cell.is_empty()))).into()
}

async fn verify(server: &Server, format: OutputFormat) -> Result<(), Failure> {
    let report =
        server.answer(server.security().verify_audit(proto::VerifyAuditRequest {}).await)?;
    let chains = report.chains.iter().map(|chain| {
        json!({
            "node": chain.node,
            "id": chain.id,
            "first_sequence": chain.first_sequence,
            "last_sequence": chain.last_sequence,
            "lost_count": chain.lost_count,
            "last_hash": chain.last_hash,
        })
    });
    let faults = report
        .faults
        .iter()
        .map(|fault| json!({ "offset": fault.offset, "message": fault.message }));
    let facts = json!({
        "record_count": report.record_count,
        "chains": chains.collect::<Vec<_>>(),
        "fault_count": report.fault_count,
        "faults": faults.collect::<Vec<_>>(),
    });
    let rows = report.chains.iter().map(|chain| {
        let records = format!("{}-{}", chain.first_sequence, chain.last_sequence);
        let lost = chain.lost_count.to_string();
        vec![chain.node.clone(), chain.id.clone(), records, lost, chain.last_hash.clone()]
    });
    let heading = ["node", "chain", "records", "events lost", "last hash"];
    output::write(format, &facts, &heading, rows.collect())?;
    for fault in &report.faults {
        eprintln!("thalweg: offset {}: {}", fault.offset, fault.message);
    }
    let records = output::counted(report.record_count, "record");
    match report.fault_count {
        0 => eprintln!("thalweg: the audit log is intact: {records}"),
        count => {
            let faults = output::counted(count, "fault");
            return Err(Failure::Found(format!("the audit log has {faults} in {records}")));
        }
    }
    Ok(())
}
