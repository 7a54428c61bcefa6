//! A worker on the queue `jobs`. Start as many as you like, whatever the number of partitions. It stops at Ctrl-C.
//!
//! ```sh
//! cargo run -p thalweg-client --example queue_worker -- 127.0.0.1:9092
//! ```

use std::error::Error;
use std::time::Duration;

use thalweg_client::codec::Utf8;
use thalweg_client::{Bytes, Client, Order, Record, Topic, WorkError};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let bootstrap = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:9092".into());
    println!("{} jobs finished", run(&bootstrap, tokio::signal::ctrl_c()).await?);
    Ok(())
}

pub(crate) async fn run(bootstrap: &str, stop: impl Future) -> Result<u64, Box<dyn Error>> {
    let client = Client::connect(bootstrap).await?;
    let jobs = Topic::new("jobs")?.values(Utf8);
    let running = client.queue("resizers", &jobs).workers(8, Order::Any).each(resize).await?;
    tokio::select! {
        _ = stop => {}
        _ = running.failed() => {}
    }
    Ok(running.stop(Duration::from_secs(30)).await?.finished)
}

/// `Ok` accepts the job. An error releases it for another delivery, and a permanent one rejects it.
async fn resize(job: Record<Bytes, String>) -> Result<(), WorkError> {
    let image = job.value.ok_or_else(|| WorkError::permanent("no image"))?;
    println!("resizing {image}, delivery {}", job.delivery_count.unwrap_or(1));
    Ok(())
}
