//! Adds payments to balances in SQLite, each exactly once: the balance and the position change in one transaction.
//!
//! ```sh
//! cargo run -p thalweg-client --features json,sqlite --example sqlite -- 127.0.0.1:9092
//! ```

use std::time::Duration;

use thalweg_client::codec::{Json, Utf8};
use thalweg_client::rusqlite::Connection;
use thalweg_client::{Client, Ledger as _, SqliteLedger, Topic};

const ADD: &str =
    "INSERT INTO balances VALUES (?1, ?2) ON CONFLICT DO UPDATE SET cents = cents + ?2";

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let cents = run(std::env::args().nth(1).as_deref().unwrap_or("127.0.0.1:9092")).await?;
    println!("ada has {cents} cents");
    Ok(())
}

pub(crate) async fn run(bootstrap: &str) -> Result<i64, Box<dyn std::error::Error>> {
    let client = Client::connect(bootstrap).await?;
    let payments = Topic::new("payments")?.keys(Utf8).values(Json::<i64>::new());
    let producer = client.producer().build().await?;
    for cents in [1250, -300, 50] {
        producer.send(payments.record(&"ada".to_owned(), &cents)).await?.await?;
    }

    // A service would open a file.
    let connection = Connection::open_in_memory()?;
    connection.execute("CREATE TABLE balances (name TEXT PRIMARY KEY, cents INTEGER)", [])?;
    let ledger = SqliteLedger::new(connection)?;
    let listener = client.listener("balances", &payments);
    let running = listener
        .each_in(ledger.clone(), |transaction, payment| {
            Box::pin(async move {
                transaction.execute(ADD, (payment.key, payment.value))?;
                Ok(())
            })
        })
        .await?;
    while running.figures().finished < 3 {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    running.stop(Duration::from_secs(10)).await?;

    let transaction = ledger.begin().await.map_err(|error| error.to_string())?;
    Ok(transaction.query_row("SELECT cents FROM balances", [], |row| row.get(0))?)
}
