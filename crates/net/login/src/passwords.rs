//! Checks passwords away from the threads that serve clients, a few at a time.
//!
//! Equal checks that overlap run once, and a right password is remembered for a minute. Both go by a fingerprint that covers the
//! user's credentials, so neither outlives a change of the password.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_auth::Failure;
use thalweg_auth::password::{Check, Fingerprint};
use thalweg_tls::Handshakes;
use thalweg_types::Identity;
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::Instant;

pub(crate) const REMEMBERED_TIME: Duration = Duration::from_mins(1);

/// Checks that may wait or run, for each thread. At a few milliseconds each, the last one waits under a second.
const QUEUED_PER_THREAD: usize = 128;

const BUSY: Failure = Failure::Unavailable("too many passwords are being checked");

type Verdict = Result<Identity, Failure>;

pub(crate) struct Passwords {
    threads: Arc<Semaphore>,
    /// One address gets a quarter of it.
    queue: Handshakes,
    running: Mutex<HashMap<Fingerprint, Weak<OnceCell<Verdict>>>>,
    /// With the time of the check. Only right passwords get in, so the users bound its size.
    right: Mutex<HashMap<Fingerprint, (Instant, Identity)>>,
}

impl Passwords {
    pub(crate) fn new(threads: usize) -> Self {
        let threads = threads.max(1);
        Self {
            threads: Arc::new(Semaphore::new(threads)),
            queue: Handshakes::at_most(threads * QUEUED_PER_THREAD),
            running: Mutex::default(),
            right: Mutex::default(),
        }
    }

    pub(crate) async fn check(&self, check: Check, ip: Option<IpAddr>) -> Verdict {
        let fingerprint = check.fingerprint();
        if let Some((at, identity)) = self.right.lock().get(&fingerprint)
            && at.elapsed() < REMEMBERED_TIME
        {
            // Otherwise an address that has filled its part of the queue could go on guessing, at the cost of one hash each.
            return self.queue.begin(ip).map(|_| identity.clone()).ok_or(BUSY);
        }
        self.verdict_of(fingerprint).get_or_init(|| self.run(check, ip)).await.clone()
    }

    /// Runs slow work on a password, within the limits.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        ip: Option<IpAddr>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let queued = self.queue.begin(ip).ok_or(BUSY)?;
        let thread = Arc::clone(&self.threads).acquire_owned().await.map_err(|_| BUSY)?;
        let run = tokio::task::spawn_blocking(move || {
            // The work goes on if the client leaves, so its places must stay taken.
            let _places = (queued, thread);
            work()
        });
        run.await.map_err(|_| BUSY)
    }

    fn verdict_of(&self, fingerprint: Fingerprint) -> Arc<OnceCell<Verdict>> {
        let mut running = self.running.lock();
        running.retain(|_, verdict| verdict.strong_count() > 0);
        running.get(&fingerprint).and_then(Weak::upgrade).unwrap_or_else(|| {
            let verdict = Arc::default();
            running.insert(fingerprint, Arc::downgrade(&verdict));
            verdict
        })
    }

    async fn run(&self, check: Check, ip: Option<IpAddr>) -> Verdict {
        let fingerprint = check.fingerprint();
        let identity = self.compute(ip, move || check.run()).await??;
        let mut right = self.right.lock();
        right.retain(|_, (at, _)| at.elapsed() < REMEMBERED_TIME);
        right.insert(fingerprint, (Instant::now(), identity.clone()));
        Ok(identity)
    }
}

#[cfg(test)]
mod tests {
    use thalweg_auth::password::Claim;
    use thalweg_auth::scram::credential_from_password;
    use thalweg_auth::{Accounts, Users};
    use thalweg_types::{ScramCredential, ScramMechanism};

    use super::*;

    /// Every name has this credential.
    struct Everybody(Arc<ScramCredential>);

    impl Users for Everybody {
        fn credential(&self, _: &str, of: ScramMechanism) -> Option<Arc<ScramCredential>> {
            (of == ScramMechanism::Sha256).then(|| Arc::clone(&self.0))
        }

        fn salt_secret(&self) -> Option<Vec<u8>> {
            None
        }
    }

    #[tokio::test]
    async fn an_address_without_a_place_cannot_tell_a_remembered_password_from_a_wrong_one() {
        let credential = credential_from_password(ScramMechanism::Sha256, "right", 1);
        let accounts = Accounts::new(Arc::new(Everybody(Arc::new(credential))));
        let passwords = Passwords::new(1);
        let check = async |password: &str, ip| {
            let check = Check::new(Claim::new("al", password).unwrap(), &accounts);
            passwords.check(check, ip).await.map(drop)
        };
        let (user, guesser) = ("10.0.0.1".parse().ok(), "10.0.0.2".parse().ok());
        assert_eq!(check("right", user).await, Ok(()));
        let _places: Vec<_> = std::iter::from_fn(|| passwords.queue.begin(guesser)).collect();
        assert_eq!(check("wrong", guesser).await, Err(BUSY));
        assert_eq!(check("right", guesser).await, Err(BUSY));
        assert_eq!(check("right", user).await, Ok(()));
    }
}
