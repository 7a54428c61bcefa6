//! `thalweg bucket`.

pub(crate) mod arguments;
mod remove;

use serde_json::json;
use thalweg_proto::admin::v1 as proto;

use crate::arguments::OutputFormat;
use crate::arguments::values::Bootstrap;
use crate::client::{Failure, Server};
use crate::commands::backup::{given, write};
use crate::output;
use arguments::Bucket;

pub(crate) async fn run(bootstrap: &Bootstrap, command: Bucket) -> Result<(), Failure> {
    let server = Server::at(bootstrap)?;
    match command {
        Bucket::Check { output } => check(&server, output.format).await,
        Bucket::Remove { cluster, accept_data_loss, output } => {
            let request =
                proto::RemoveFolderRequest { cluster_id: cluster.to_string(), accept_data_loss };
            remove::run(&server, request, output.format).await
        }
        Bucket::Release { holder, accept_data_loss, output } => {
            let request =
                proto::ReleaseHoldRequest { cluster_id: holder.to_string(), accept_data_loss };
            server.answer(server.admin().release_hold(request).await)?;
            let text = format!("Released the hold of cluster {holder}.");
            write(output.format, &json!({ "released": holder.to_string() }), &text)
        }
        Bucket::Adopt { source, output } => {
            let request = proto::AdoptSourceRequest { cluster_id: source.to_string() };
            server.answer(server.admin().adopt_source(request).await)?;
            let text = format!(
                "Adopted cluster {source}. Nothing is deleted: `thalweg bucket remove {source}` \
                 lists what would be lost by deleting its folder."
            );
            write(output.format, &json!({ "adopted": source.to_string() }), &text)
        }
    }
}

async fn check(server: &Server, format: OutputFormat) -> Result<(), Failure> {
    let checked = server.admin().check_bucket(proto::CheckBucketRequest {}).await;
    let brokers = server.answer(checked)?.brokers;
    let facts = brokers.iter().map(
        |it| json!({ "node_id": it.node_id, "url": given(&it.url), "problem": given(&it.problem) }),
    );
    let rows = brokers.iter().map(|it| {
        let result = given(&it.problem).unwrap_or("ok").to_owned();
        vec![it.node_id.to_string(), output::known(given(&it.url)), result]
    });
    let heading = ["broker", "bucket", "result"];
    output::write(format, &Vec::from_iter(facts), &heading, rows.collect())?;
    match brokers.iter().filter(|it| !it.problem.is_empty()).count() {
        _ if brokers.is_empty() => Err(Failure::Found("no broker is live".to_owned())),
        0 => Ok(()),
        failed => Err(Failure::Partly { failed, asked: brokers.len() }),
    }
}
