//! The session of a user who has logged in: its ticket and its expiry, encrypted.
//!
//! A session is `base64(nonce, ChaCha20-Poly1305(end in ms, ticket))`. The key comes from the cluster's metadata, so every gateway can open it.
//! Only the ticket proves who the user is, and every request checks it again (S4). The encryption keeps a stolen cookie from outliving its end.
//!
//! A session that would not fit into one part has its ticket [packed](pack), and begins with `END.` in clear text. That tells its end while the browser
//! has only its first part.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use thalweg_login::Ticket;
use thalweg_metadata_feed::Feed;
use thalweg_types::Timestamp;

use crate::cookies::{self, COOKIE_BYTES_MAX, SESSION_PARTS_MAX};

/// A working day. A token's expiry can make it shorter.
const SESSION_MS_MAX: i64 = 12 * 3_600_000;

/// With the console's other headers and cookies, an answer that sets one part stays below 4 KiB.
pub(crate) const PART_BYTES_MAX: usize = 2900;

/// A cluster without a secret opens sessions that anyone can make.
const UNPACKED_BYTES_MAX: usize = 64 << 10;

/// It takes milliseconds, and saves 400 bytes with 200 groups. A proxy's limit on the cookies leaves few to spare.
const ZSTD_LEVEL: i32 = 19;

pub(crate) struct SessionKey(LessSafeKey);

/// The end of a session that begins now.
pub(crate) fn end_from(now: Timestamp) -> Timestamp {
    now.saturating_add_ms(SESSION_MS_MAX)
}

/// The end that a packed session claims. It is not authenticated, so it counts only if a new session could have it too.
pub(crate) fn claimed_end(session: &str, now: Timestamp) -> Option<Timestamp> {
    let end = Timestamp(session.split_once('.')?.0.parse().ok()?);
    (now < end && end <= end_from(now)).then_some(end)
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

    /// `None` if the ticket is too large for the cookies. Gateways of the previous release cannot open a packed session.
    pub(crate) fn seal(&self, ticket: &[u8], end: Timestamp, may_pack: bool) -> Option<String> {
        let plain = self.encrypt(ticket, end)?;
        let session = match may_pack && plain.len() > PART_BYTES_MAX {
            true => format!("{}.{}", end.0, self.encrypt(&pack(ticket)?, end)?),
            false => plain,
        };
        let part_bytes = if may_pack { PART_BYTES_MAX } else { COOKIE_BYTES_MAX };
        (session.len() <= SESSION_PARTS_MAX * part_bytes).then_some(session)
    }

    /// The ticket and the session's end. `None` if the session was changed or is over.
    pub(crate) fn open(&self, session: &str, now: Timestamp) -> Option<(Ticket, Timestamp)> {
        let (claimed, encrypted) = session.split_once('.').unzip();
        let mut bytes = Ticket::from(BASE64.decode(encrypted.unwrap_or(session)).ok()?);
        let (nonce, sealed) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let opened = self.0.open_in_place(nonce, Aad::empty(), sealed).ok()?;
        let (end, ticket) = opened.split_first_chunk()?;
        let end = Some(Timestamp(i64::from_be_bytes(*end))).filter(|end| now < *end)?;
        match claimed {
            None => Some((ticket.to_vec().into(), end)),
            Some(claimed) if claimed == end.0.to_string() => Some((unpack(ticket)?, end)),
            Some(_) => None,
        }
    }

    fn encrypt(&self, content: &[u8], end: Timestamp) -> Option<String> {
        let nonce = cookies::random::<NONCE_LEN>();
        let mut sealed = [&end.0.to_be_bytes(), content].concat();
        let unique = Nonce::assume_unique_for_key(nonce);
        self.0.seal_in_place_append_tag(unique, Aad::empty(), &mut sealed).ok()?;
        Some(BASE64.encode([&nonce[..], &sealed].concat()))
    }
}

/// Only the ticket of a token is large. Its `head.claims.signature` becomes `zstd(head.signature.JSON)`, because base64 hides what repeats.
fn pack(ticket: &[u8]) -> Option<Ticket> {
    let [head, claims, signature] = thirds(ticket)?;
    let plain = Ticket::from([head, signature, &BASE64.decode(claims).ok()?].join(&b'.'));
    zstd::bulk::compress(&plain, ZSTD_LEVEL)
        .ok()
        .filter(|_| plain.len() <= UNPACKED_BYTES_MAX)
        .map(Ticket::from)
}

fn unpack(packed: &[u8]) -> Option<Ticket> {
    let plain = Ticket::from(zstd::bulk::decompress(packed, UNPACKED_BYTES_MAX).ok()?);
    let [head, signature, claims] = thirds(&plain)?;
    Some([head, BASE64.encode(claims).as_bytes(), signature].join(&b'.').into())
}

fn thirds(bytes: &[u8]) -> Option<[&[u8]; 3]> {
    bytes.splitn(3, |byte| *byte == b'.').collect::<Vec<_>>().try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp(1_000_000);
    const TICKET: &[u8] = b"a ticket";

    #[test]
    fn a_session_holds_on_every_gateway_of_its_cluster_until_its_end() {
        let end = end_from(NOW);
        let session = SessionKey::new(b"secret").seal(TICKET, end, true).unwrap();
        let open = |secret: &[u8], now| SessionKey::new(secret).open(&session, now);
        assert_eq!(open(b"secret", NOW), Some((TICKET.to_vec().into(), end)));
        assert_eq!(open(b"secret", end), None);
        assert_eq!(open(b"another cluster", NOW), None);
    }

    #[test]
    fn a_session_hides_its_ticket_and_cannot_be_changed() {
        let key = SessionKey::new(b"secret");
        let bytes = BASE64.decode(key.seal(TICKET, end_from(NOW), true).unwrap()).unwrap();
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
        assert!(key.seal(&[0; 11_900], NOW, false).is_some());
        assert_eq!(key.seal(&[0; 12_000], NOW, false), None);
        assert!(key.seal(&with_groups(256), NOW, true).is_some());
        assert_eq!(key.seal(&with_groups(600), NOW, true), None);
    }

    /// The ticket of a token whose groups are UUIDs, as those of Entra ID are.
    fn with_groups(count: usize) -> Vec<u8> {
        let uuid = |_| {
            let hex = format!("{:032x}", u128::from_be_bytes(cookies::random()));
            [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
        };
        let groups: Vec<_> = (0..count).map(uuid).collect();
        let others = BASE64.encode(cookies::random::<500>());
        let claims = serde_json::json!({ "iss": "https://login.example", "others": others, "groups": groups });
        let parts = [
            &cookies::random::<60>()[..],
            claims.to_string().as_bytes(),
            &cookies::random::<256>(),
        ]
        .map(|it| BASE64.encode(it));
        format!("\0{}", parts.join(".")).into()
    }

    #[test]
    fn a_session_with_200_groups_leaves_room_in_a_header_of_8_kib() {
        let (key, ticket, end) = (SessionKey::new(b"secret"), with_groups(200), end_from(NOW));
        let session = key.seal(&ticket, end, true).unwrap();
        assert!(session.len() < 7400, "{}", session.len());
        assert_eq!(key.open(&session, NOW), Some((ticket.into(), end)));

        let first = &session[..PART_BYTES_MAX];
        assert_eq!((key.open(first, NOW), claimed_end(first, NOW)), (None, Some(end)));
        let prolonged = format!("9{session}");
        assert_eq!((key.open(&prolonged, NOW), claimed_end(&prolonged, NOW)), (None, None));
    }
}
