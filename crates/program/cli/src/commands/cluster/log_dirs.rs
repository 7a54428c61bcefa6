//! `thalweg cluster log-dirs`.

use serde_json::json;
use thalweg_rpc::Error;

use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};
use crate::output;

pub(super) async fn run(server: &Server, format: OutputFormat) -> Result<(), Failure> {
    let brokers = server.storage().await?;
    let asked = brokers.len();
    let (mut facts, mut rows) = (Vec::new(), Vec::new());
    for broker in brokers {
        if let Some(error) = broker.error {
            eprintln!("thalweg: broker {}: {}", broker.node_id, Error::from_detail(error));
            continue;
        }
        let size_bytes: u64 = broker.replicas.iter().map(|replica| replica.size_bytes).sum();
        facts.push(json!({
            "node_id": broker.node_id,
            "log_dir": broker.log_dir,
            "failed": broker.failed,
            "replicas": broker.replicas.len(),
            "size_bytes": size_bytes,
            "usable_bytes": broker.usable_bytes,
            "total_bytes": broker.total_bytes,
            "stray_replicas": broker.stray_count,
            "stray_bytes": broker.stray_bytes,
        }));
        let strays = format!("{} ({})", broker.stray_count, output::bytes(broker.stray_bytes));
        rows.push(vec![
            broker.node_id.to_string(),
            if broker.failed { "failed" } else { "ok" }.to_owned(),
            broker.replicas.len().to_string(),
            output::bytes(size_bytes),
            output::known(broker.usable_bytes.map(output::bytes)),
            broker.log_dir,
            output::known((broker.stray_count > 0).then_some(strays)),
        ]);
    }
    output::write(
        format,
        &facts,
        &["broker", "state", "replicas", "size", "free", "directory", "strays"],
        rows,
    )?;
    match asked - facts.len() {
        0 => Ok(()),
        failed => Err(Failure::Partly { failed, asked }),
    }
}
