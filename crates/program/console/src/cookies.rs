//! The console's cookies: the session of a user who has logged in, the token that forms send back, the notice after a change, and the
//! state of single sign-on.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use http::{HeaderMap, HeaderValue, header};
use ring::rand::{SecureRandom as _, SystemRandom};
use thalweg_oidc::Verifier;

use crate::Options;
use crate::notice::Notice;
use crate::route::Address;

/// Browsers drop larger cookies.
const COOKIE_BYTES_MAX: usize = 4000;

/// A session holds its OAuth token, which may not fit into one cookie.
const SESSION_NAMES: [&str; 4] = ["session", "session-2", "session-3", "session-4"];
pub(crate) const SESSION_BYTES_MAX: usize = SESSION_NAMES.len() * COOKIE_BYTES_MAX;

const NOTICE_NAME: &str = "notice";

const TOKEN_NAME: &str = "token";
const TOKEN_BYTES: usize = 24;

/// Each login under way has a cookie with its state after this prefix, because several tabs can renew the session at once.
const LOGIN_PREFIX: &str = "login-";
const LOGINS_MAX: usize = 4;
const LOGIN_SECONDS_MAX: u32 = 600;
/// With a longer address, the cookie could be too large.
const NEXT_BYTES_MAX: usize = 2800;

const UNUSED_LOGINS_NAME: &str = "provider";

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

/// The verifier of the login with this state, and the page that follows it.
pub(crate) fn login(
    state: &str,
    headers: &HeaderMap,
    options: Options,
) -> Option<(Verifier, String)> {
    let (verifier, next) =
        read(&format!("{LOGIN_PREFIX}{state}"), headers, options)?.split_once('.')?;
    let verifier = Verifier::parse(verifier).filter(|verifier| verifier.state() == state)?;
    Some((verifier, String::from_utf8(BASE64.decode(next).ok()?).ok()?))
}

/// It also deletes the oldest of too many logins, which browsers send first.
pub(crate) fn begin_login(
    verifier: &Verifier,
    next: &Address,
    headers: &HeaderMap,
    options: Options,
) -> Vec<HeaderValue> {
    let next = Some(next.to_string()).filter(|it| it.len() <= NEXT_BYTES_MAX).unwrap_or_default();
    let value = format!("{}.{}", verifier.expose(), BASE64.encode(next));
    let name = format!("{LOGIN_PREFIX}{}", verifier.state());
    let is_login = |name: &&str| {
        name.strip_prefix(LOGIN_PREFIX).is_some_and(|state| BASE64.decode(state).is_ok())
    };
    let others: Vec<_> = all(headers, options).map(|(name, _)| name).filter(is_login).collect();
    let oldest = others.first().filter(|_| others.len() >= LOGINS_MAX);
    let new = set_for(Some(LOGIN_SECONDS_MAX), &name, &value, options);
    oldest.map(|name| set(name, "", options)).into_iter().chain([new]).collect()
}

pub(crate) fn end_login(verifier: &Verifier, options: Options) -> HeaderValue {
    set(&format!("{LOGIN_PREFIX}{}", verifier.state()), "", options)
}

/// The logins at the provider since a page last accepted the session. `None` if the user has logged in otherwise, or has logged out: the
/// provider would then log them in again at once.
pub(crate) fn unused_logins(headers: &HeaderMap, options: Options) -> Option<u8> {
    read(UNUSED_LOGINS_NAME, headers, options)?.parse().ok()
}

pub(crate) fn set_unused_logins(count: Option<u8>, options: Options) -> HeaderValue {
    set(UNUSED_LOGINS_NAME, &count.map(|count| count.to_string()).unwrap_or_default(), options)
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
    all(headers, options).find(|(other, _)| *other == name).map(|(_, value)| value)
}

/// The names and values of the console's cookies.
fn all(headers: &HeaderMap, options: Options) -> impl Iterator<Item = (&str, &str)> {
    let lines = headers.get_all(header::COOKIE).iter().filter_map(|line| line.to_str().ok());
    let pairs = lines.flat_map(|line| line.split(';')).filter_map(|pair| pair.split_once('='));
    pairs.filter_map(move |(name, value)| {
        Some((name.trim().strip_prefix(prefix(options))?, value.trim()))
    })
}

/// An empty `value` deletes the cookie.
fn set(name: &str, value: &str, options: Options) -> HeaderValue {
    set_for(value.is_empty().then_some(0), name, value, options)
}

/// `Lax` lets a link from a colleague open with the session, and the provider's redirect arrive with its login.
fn set_for(seconds: Option<u32>, name: &str, value: &str, options: Options) -> HeaderValue {
    let secure = if options.has_tls { "; Secure" } else { "" };
    let age = seconds.map(|seconds| format!("; Max-Age={seconds}")).unwrap_or_default();
    format!("{}{name}={value}; Path=/; HttpOnly; SameSite=Lax{secure}{age}", prefix(options))
        .parse()
        .expect("the values are base64")
}

/// Browsers let no other host set a cookie whose name begins with `__Host-`.
fn prefix(options: Options) -> &'static str {
    if options.has_tls { "__Host-thalweg-" } else { "thalweg-" }
}
