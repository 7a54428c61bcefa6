//! The gateways' addresses, for one round of questions.
//!
//! While no gateway runs, Docker passes the question for their name on to the machine's own resolver, which may never answer. The C library
//! then waits for five seconds, and the edge would stay unready that long after the gateways have returned. So a round asks once for each
//! name, and asks again if the answer is late.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use thalweg_settings::HostPort;
use tokio::net::lookup_host;
use tokio::sync::Mutex;
use tokio::time::timeout;

const REPEAT_PAUSE: Duration = Duration::from_millis(400);

/// The names that a round has looked up so far. One that is not known has no address.
#[derive(Debug, Default)]
pub(in crate::edge) struct Names(Mutex<HashMap<String, Vec<SocketAddr>>>);

impl Names {
    pub(super) async fn addresses<'a>(
        &self,
        hosts: &'a [HostPort],
    ) -> Vec<(&'a HostPort, SocketAddr)> {
        let (mut known, mut found) = (self.0.lock().await, Vec::new());
        for host in hosts {
            let name = host.host.as_str();
            if !known.contains_key(name) {
                let answer = first_answer(|| lookup_host((name, 0))).await;
                known.insert(name.to_owned(), answer.into_iter().flatten().collect());
            }
            for mut address in known[name].iter().copied() {
                address.set_port(host.port);
                found.push((host, address));
            }
        }
        found
    }
}

/// The earlier questions stay open, so a resolver that is merely slow is heard too.
async fn first_answer<F: Future>(mut ask: impl FnMut() -> F) -> F::Output {
    let mut open = FuturesUnordered::new();
    loop {
        open.push(ask());
        if let Ok(Some(answer)) = timeout(REPEAT_PAUSE, open.next()).await {
            return answer;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    /// The number of the question that is answered first, if the first one takes `first` and the others `later`.
    async fn answered(first: Duration, later: Duration) -> usize {
        let mut count = 0;
        first_answer(|| {
            count += 1;
            let number = count;
            async move {
                sleep(if number == 1 { first } else { later }).await;
                number
            }
        })
        .await
    }

    #[tokio::test]
    async fn a_lost_question_is_repeated_and_a_slow_answer_is_still_taken() {
        let never = Duration::from_hours(1);
        let both = tokio::join!(answered(never, Duration::ZERO), answered(REPEAT_PAUSE * 2, never));
        assert_eq!(both, (2, 1));
    }
}
