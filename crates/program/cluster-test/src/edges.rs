//! Asks the edges whether they are ready, so that a failure names the edge and not the gateways behind it.

use futures_util::future::try_join_all;
use thalweg_http_client::{Connections, Error, StatusCode, exchange, plain};

use crate::log::{Timed, timed};
use crate::step::{Fault, GATEWAY, Problem, Steps};

/// More than any answer.
const ANSWER_BYTES_MAX: usize = 64 * 1024;

/// How an edge's reason begins if the edge itself works.
const NO_GATEWAY: &str = "no gateway ";

/// `addresses` are those of the edges' own HTTP listeners. In Compose, the host of each is the name of its service.
pub(crate) async fn check(addresses: &[&str], steps: &Steps) -> Timed<()> {
    let all = try_join_all(addresses.iter().map(|address| await_ready(address, steps)));
    timed("edges", addresses.iter().map(|it| host(it)), async { all.await.map(drop) }).await
}

async fn await_ready(address: &str, steps: &Steps) -> Result<(), Problem> {
    let (edge, mut lacks_gateway) = (host(address), false);
    let look = async || {
        lacks_gateway = false;
        let Some(reasons) = ask(address).await? else { return Ok(()) };
        lacks_gateway = !reasons.is_empty() && reasons.iter().all(|it| it.starts_with(NO_GATEWAY));
        let said = [vec!["it is not ready".to_owned()], reasons].concat();
        Err(Fault::not_yet(said.join("; ")))
    };
    match steps.retried(edge, &format!("use the edge at {address}"), look).await {
        Err(Problem::Failed { text, .. }) if lacks_gateway => Err(Problem::of(GATEWAY, text)),
        outcome => outcome,
    }
}

/// The reasons why the edge is not ready, or `None` if it is.
async fn ask(address: &str) -> Result<Option<Vec<String>>, Fault> {
    let request = plain(Connections::Closed).get(format!("http://{address}/readyz"));
    match exchange(request, ANSWER_BYTES_MAX).await {
        Ok((StatusCode::OK, _)) => Ok(None),
        Ok((StatusCode::SERVICE_UNAVAILABLE, body)) => {
            let body = String::from_utf8_lossy(&body);
            let waiting =
                body.lines().filter_map(|it| it.strip_prefix("waiting ")?.split_once(": "));
            Ok(Some(waiting.map(|(_, reason)| reason.to_owned()).collect()))
        }
        Ok(_) | Err(Error::NotHttp | Error::TooLarge(_)) => {
            Err(Fault::wrong("this is not its operations.address, or that is not plain HTTP"))
        }
        Err(Error::UnknownHost(_)) => {
            Err(Fault::not_yet("its name is not known, as when its container does not run"))
        }
        Err(error) => Err(Fault::not_yet(error.to_string())),
    }
}

fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}
