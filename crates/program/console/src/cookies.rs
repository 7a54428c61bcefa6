//! The console's cookies: the session of a user who has logged in, the token that forms send back, and the notice after a change.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use http::{HeaderMap, HeaderValue, header};
use ring::rand::{SecureRandom as _, SystemRandom};

use crate::Options;
use crate::notice::Notice;

/// Browsers drop larger cookies.
const COOKIE_BYTES_MAX: usize = 4000;

/// A session holds its OAuth token, which may not fit into one cookie.
const SESSION_NAMES: [&str; 4] = ["session", "session-2", "session-3", "session-4"];
pub(crate) const SESSION_BYTES_MAX: usize = SESSION_NAMES.len() * COOKIE_BYTES_MAX;

const NOTICE_NAME: &str = "notice";

const TOKEN_NAME: &str = "token";
const TOKEN_BYTES: usize = 24;

/// Empty if there is none.
pub(crate) fn session(headers: &HeaderMap, options: Options) -> String {
    SESSION_NAMES.iter().map_while(|name| read(name, headers, options)).collect()
}

/// The headers that replace the session, or delete it if `session` is empty.
pub(crate) fn set_session(session: &str, options: Options) -> [HeaderValue; SESSION_NAMES.len()] {
    let mut rest = session;
    SESSION_NAMES.map(|name| {
        let part;
        (part, rest) = rest.split_at(rest.len().min(COOKIE_BYTES_MAX));
        set(name, part, options)
    })
}

pub(crate) fn token(headers: &HeaderMap, options: Options) -> Option<&str> {
    let is_token = |text: &&str| BASE64.decode(text).is_ok_and(|bytes| bytes.len() == TOKEN_BYTES);
    read(TOKEN_NAME, headers, options).filter(is_token)
}

pub(crate) fn set_token(token: &str, options: Options) -> HeaderValue {
    set(TOKEN_NAME, token, options)
}

pub(crate) fn notice(headers: &HeaderMap, options: Options) -> Option<Notice> {
    Notice::of_cookie(read(NOTICE_NAME, headers, options)?)
}

/// `None` deletes it, once it has been shown.
pub(crate) fn set_notice(notice: Option<&Notice>, options: Options) -> HeaderValue {
    set(NOTICE_NAME, &notice.map(Notice::to_cookie).unwrap_or_default(), options)
}

pub(crate) fn new_token() -> String {
    BASE64.encode(random::<TOKEN_BYTES>())
}

pub(crate) fn random<const BYTES: usize>() -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    SystemRandom::new().fill(&mut bytes).expect("the operating system has random numbers");
    bytes
}

fn read<'a>(name: &str, headers: &'a HeaderMap, options: Options) -> Option<&'a str> {
    let lines = headers.get_all(header::COOKIE).iter().filter_map(|line| line.to_str().ok());
    let mut pairs = lines.flat_map(|line| line.split(';')).filter_map(|pair| pair.split_once('='));
    let found = pairs.find(|(other, _)| other.trim().strip_prefix(prefix(options)) == Some(name));
    found.map(|(_, value)| value.trim())
}

/// An empty `value` deletes the cookie. `Lax` lets a link from a colleague open with the session.
fn set(name: &str, value: &str, options: Options) -> HeaderValue {
    let secure = if options.has_tls { "; Secure" } else { "" };
    let age = if value.is_empty() { "; Max-Age=0" } else { "" };
    format!("{}{name}={value}; Path=/; HttpOnly; SameSite=Lax{secure}{age}", prefix(options))
        .parse()
        .expect("the values are base64")
}

/// Browsers let no other host set a cookie whose name begins with `__Host-`.
fn prefix(options: Options) -> &'static str {
    if options.has_tls { "__Host-thalweg-" } else { "thalweg-" }
}
