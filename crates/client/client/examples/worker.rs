//! A service that sends mails, with retries, dead letters and a graceful stop. It stops at SIGTERM or Ctrl-C, or when its three mails are done.
//!
//! ```sh
//! cargo run -p thalweg-client --example worker -- 127.0.0.1:9092
//! ```

use std::time::Duration;

use thalweg_client::codec::Utf8;
use thalweg_client::{Bytes, Client, Order, Record, Retry, Running, Topic, WorkError};
use tokio::signal::unix::{SignalKind, signal};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    run(std::env::args().nth(1).as_deref().unwrap_or("127.0.0.1:9092")).await
}

pub(crate) async fn run(bootstrap: &str) -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect(bootstrap).await?;
    let mails = Topic::new("mails")?.values(Utf8);
    let producer = client.producer().build().await?;
    for address in ["ada@example.org", "nobody", "grace@example.org"] {
        producer.send(mails.keyless(&address.to_owned())).await?.await?;
    }

    let mut terminate = signal(SignalKind::terminate())?;
    let running = client
        .listener("mailer", &mails)
        .workers(16, Order::Any)
        .retry(Retry::in_place(&[SECOND, 10 * SECOND]).dead_letter("mails.dead"))
        .each(deliver)
        .await?;
    tokio::select! {
        _ = terminate.recv() => {}
        _ = tokio::signal::ctrl_c() => {}
        error = running.failed() => eprintln!("{error}"),
        () = finished(&running, 3) => {}
    }
    let figures = running.stop(30 * SECOND).await?;
    println!("{} finished, {} of them as dead letters", figures.finished, figures.dead_letters);
    Ok(())
}

async fn deliver(mail: Record<Bytes, String>) -> Result<(), WorkError> {
    let Some(address) = mail.value.filter(|address| address.contains('@')) else {
        return Err(WorkError::permanent("not an address"));
    };
    println!("mailing {address}");
    Ok(())
}

async fn finished(running: &Running, count: u64) {
    while running.figures().finished < count {
        tokio::time::sleep(SECOND / 10).await;
    }
}
