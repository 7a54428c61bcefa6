//! The session of a user who has logged in: its ticket and its expiry, encrypted.
//!
//! A session is `base64(nonce, ChaCha20-Poly1305(end in ms, ticket))`. The key comes from the cluster's metadata, so every gateway can open it.
//! Only the ticket proves who the user is, and every request checks it again (S4). The encryption keeps a stolen cookie from outliving its end.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use thalweg_login::Ticket;
use thalweg_metadata_feed::Feed;
use thalweg_types::Timestamp;

use crate::cookies::{self, SESSION_BYTES_MAX};

/// A working day. A token's expiry can make it shorter.
const SESSION_MS_MAX: i64 = 12 * 3_600_000;

pub(crate) struct SessionKey(LessSafeKey);

/// The end of a session that begins now.
pub(crate) fn end_from(now: Timestamp) -> Timestamp {
    now.saturating_add_ms(SESSION_MS_MAX)
}

impl SessionKey {
    /// A cluster that takes no passwords has no secret. Anyone can derive the key then, and all tickets are tokens, which expire anyway.
    pub(crate) fn of(feed: &Feed) -> Self {
        feed.with_image(|image| Self::new(image.salt_secret().unwrap_or_default()))
    }

    fn new(cluster_secret: &[u8]) -> Self {
        // Unauthenticated clients can get HMACs keyed by the secret (the salts of unknown users), so here the secret is the message.
        let label = hmac::Key::new(hmac::HMAC_SHA256, b"thalweg console session");
        let key = UnboundKey::new(&CHACHA20_POLY1305, hmac::sign(&label, cluster_secret).as_ref());
        Self(LessSafeKey::new(key.expect("SHA-256 has 32 bytes")))
    }

    /// `None` if the ticket is too large for the cookies.
    pub(crate) fn seal(&self, ticket: &[u8], end: Timestamp) -> Option<String> {
        let nonce = cookies::random::<NONCE_LEN>();
        let mut sealed = [&end.0.to_be_bytes(), ticket].concat();
        let unique = Nonce::assume_unique_for_key(nonce);
        self.0.seal_in_place_append_tag(unique, Aad::empty(), &mut sealed).ok()?;
        Some(BASE64.encode([&nonce[..], &sealed].concat()))
            .filter(|session| session.len() <= SESSION_BYTES_MAX)
    }

    /// The ticket and the session's end. `None` if the session was changed or is over.
    pub(crate) fn open(&self, session: &str, now: Timestamp) -> Option<(Ticket, Timestamp)> {
        let mut bytes = Ticket::from(BASE64.decode(session).ok()?);
        let (nonce, sealed) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let opened = self.0.open_in_place(nonce, Aad::empty(), sealed).ok()?;
        let (end, ticket) = opened.split_first_chunk()?;
        let end = Timestamp(i64::from_be_bytes(*end));
        (now < end).then(|| (ticket.to_vec().into(), end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp(1_000_000);
    const TICKET: &[u8] = b"a ticket";

    #[test]
    fn a_session_holds_on_every_gateway_of_its_cluster_until_its_end() {
        let end = end_from(NOW);
        let session = SessionKey::new(b"secret").seal(TICKET, end).unwrap();
        let open = |secret: &[u8], now| SessionKey::new(secret).open(&session, now);
        assert_eq!(open(b"secret", NOW), Some((TICKET.to_vec().into(), end)));
        assert_eq!(open(b"secret", end), None);
        assert_eq!(open(b"another cluster", NOW), None);
    }

    #[test]
    fn a_session_hides_its_ticket_and_cannot_be_changed() {
        let key = SessionKey::new(b"secret");
        let bytes = BASE64.decode(key.seal(TICKET, end_from(NOW)).unwrap()).unwrap();
        assert!(!bytes.windows(TICKET.len()).any(|part| part == TICKET));
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert_eq!(key.open(&BASE64.encode(changed), NOW), None);
            assert_eq!(key.open(&BASE64.encode(&bytes[..at]), NOW), None);
        }
    }

    #[test]
    fn a_ticket_that_the_cookies_cannot_hold_is_refused() {
        let key = SessionKey::new(b"secret");
        assert!(key.seal(&[0; 11_900], NOW).is_some());
        assert_eq!(key.seal(&[0; 12_000], NOW), None);
    }
}
