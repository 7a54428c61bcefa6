//! The console's cookies: the session of a user who has logged in, the token that forms send back, the notice after a change, and the
//! state of single sign-on.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use cookie::time::Duration;
use cookie::{Cookie, SameSite};
use http::{HeaderMap, HeaderValue, header};
use ring::rand::{SecureRandom as _, SystemRandom};
use thalweg_oidc::Verifier;
use thalweg_telemetry::ops::Guard;

use crate::notice::Notice;
use crate::route::Address;

/// Browsers drop larger cookies.
pub(crate) const COOKIE_BYTES_MAX: usize = 4000;

/// By default, nginx refuses a request whose line `Cookie` has 8 KiB. No answer could then delete a cookie, and the browser would be locked out.
const LINE_BYTES_MAX: usize = 8150;

/// A name with its prefix and its separators, apart from a login's state.
const NAME_BYTES_MAX: usize = 27;

/// A session holds its OAuth token, which may not fit into one cookie.
const SESSION_NAMES: [&str; 4] = ["session", "session-2", "session-3", "session-4"];
pub(crate) const SESSION_PARTS_MAX: usize = SESSION_NAMES.len();

const NOTICE_NAME: &str = "notice";

const TOKEN_NAME: &str = "token";
const TOKEN_BYTES: usize = 24;

/// Each login under way has a cookie with its state after this prefix, because several tabs can renew the session at once.
const LOGIN_PREFIX: &str = "login-";
const LOGINS_MAX: usize = 4;
const LOGIN_TIME_MAX: Duration = Duration::minutes(10);
/// With a longer address, the cookie could be too large.
const NEXT_BYTES_MAX: usize = 2800;

const UNUSED_LOGINS_NAME: &str = "provider";

/// Empty if there is none.
pub(crate) fn session(headers: &HeaderMap, guard: &Guard) -> String {
    session_parts(headers, guard).collect()
}

pub(crate) fn session_parts<'a>(
    headers: &'a HeaderMap,
    guard: &Guard,
) -> impl Iterator<Item = &'a str> {
    SESSION_NAMES.iter().map_while(|name| read(name, headers, guard))
}

/// The headers that set these parts of the session, and delete the others.
pub(crate) fn set_session<'a>(
    parts: impl IntoIterator<Item = &'a str>,
    guard: &Guard,
) -> [HeaderValue; SESSION_PARTS_MAX] {
    let mut parts = parts.into_iter().fuse();
    SESSION_NAMES.map(|name| set(name, parts.next().unwrap_or_default(), guard))
}

/// The headers that add a part to the browser's session.
pub(crate) fn extend_session(part: &str, headers: &HeaderMap, guard: &Guard) -> Vec<HeaderValue> {
    let name = SESSION_NAMES.get(session_parts(headers, guard).count());
    let (deleted, _) = make_room(NAME_BYTES_MAX + part.len(), LOGINS_MAX, headers, guard);
    deleted.into_iter().chain(name.map(|name| set(name, part, guard))).collect()
}

pub(crate) fn token<'a>(headers: &'a HeaderMap, guard: &Guard) -> Option<&'a str> {
    let is_token = |text: &&str| BASE64.decode(text).is_ok_and(|bytes| bytes.len() == TOKEN_BYTES);
    read(TOKEN_NAME, headers, guard).filter(is_token)
}

pub(crate) fn set_token(token: &str, guard: &Guard) -> HeaderValue {
    set(TOKEN_NAME, token, guard)
}

pub(crate) fn notice(headers: &HeaderMap, guard: &Guard) -> Option<Notice> {
    Notice::of_cookie(read(NOTICE_NAME, headers, guard)?)
}

/// Beside a large session, it may lose its link.
pub(crate) fn set_notice(mut notice: Notice, headers: &HeaderMap, guard: &Guard) -> HeaderValue {
    if NAME_BYTES_MAX + notice.to_cookie().len() > room(headers) {
        notice.link = None;
    }
    set(NOTICE_NAME, &notice.to_cookie(), guard)
}

pub(crate) fn delete_notice(guard: &Guard) -> HeaderValue {
    set(NOTICE_NAME, "", guard)
}

/// The verifier of the login with this state, and the page that follows it.
pub(crate) fn login(state: &str, headers: &HeaderMap, guard: &Guard) -> Option<(Verifier, String)> {
    let (verifier, next) =
        read(&format!("{LOGIN_PREFIX}{state}"), headers, guard)?.split_once('.')?;
    let verifier = Verifier::parse(verifier).filter(|verifier| verifier.state() == state)?;
    Some((verifier, String::from_utf8(BASE64.decode(next).ok()?).ok()?))
}

/// It also deletes older logins if there are too many. `next` is left out if it has no room even then.
pub(crate) fn begin_login(
    verifier: &Verifier,
    next: &Address,
    headers: &HeaderMap,
    guard: &Guard,
) -> Vec<HeaderValue> {
    let next = Some(next.to_string()).filter(|it| it.len() <= NEXT_BYTES_MAX).unwrap_or_default();
    let (state, secret, next) = (verifier.state(), verifier.expose(), BASE64.encode(next));
    let bytes = NAME_BYTES_MAX + state.len() + secret.len() + next.len();
    let (mut all, fits) = make_room(bytes, LOGINS_MAX - 1, headers, guard);
    let value = format!("{secret}.{}", if fits { &next } else { "" });
    all.push(set_for(Some(LOGIN_TIME_MAX), &format!("{LOGIN_PREFIX}{state}"), &value, guard));
    all
}

pub(crate) fn end_login(verifier: &Verifier, guard: &Guard) -> HeaderValue {
    set(&format!("{LOGIN_PREFIX}{}", verifier.state()), "", guard)
}

/// The logins at the provider since a page last accepted the session. `None` if the user has logged in otherwise, or has logged out: the
/// provider would then log them in again at once.
pub(crate) fn unused_logins(headers: &HeaderMap, guard: &Guard) -> Option<u8> {
    read(UNUSED_LOGINS_NAME, headers, guard)?.parse().ok()
}

pub(crate) fn set_unused_logins(count: Option<u8>, guard: &Guard) -> HeaderValue {
    set(UNUSED_LOGINS_NAME, &count.map(|count| count.to_string()).unwrap_or_default(), guard)
}

pub(crate) fn new_token() -> String {
    BASE64.encode(random::<TOKEN_BYTES>())
}

pub(crate) fn random<const BYTES: usize>() -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    SystemRandom::new().fill(&mut bytes).expect("the operating system has random numbers");
    bytes
}

/// Deletes the oldest logins, which browsers send first, until `bytes` more fit and at most `logins_max` are left. Tells whether they fit.
fn make_room(
    bytes: usize,
    logins_max: usize,
    headers: &HeaderMap,
    guard: &Guard,
) -> (Vec<HeaderValue>, bool) {
    let is_login = |(name, _): &(&str, &str)| {
        name.strip_prefix(LOGIN_PREFIX).is_some_and(|state| BASE64.decode(state).is_ok())
    };
    let logins: Vec<_> = all(headers, guard).filter(is_login).collect();
    let (mut deleted, mut room) = (Vec::new(), room(headers));
    for (name, value) in logins.iter().take(LOGINS_MAX) {
        if bytes <= room && logins.len() - deleted.len() <= logins_max {
            break;
        }
        room = room.saturating_add(prefix(guard).len() + name.len() + value.len());
        deleted.push(set(name, "", guard));
    }
    (deleted, bytes <= room)
}

/// The bytes that the browser's cookies may still grow by. If a longer line has arrived, nothing on its way has that limit.
fn room(headers: &HeaderMap) -> usize {
    let bytes: usize = headers.get_all(header::COOKIE).iter().map(HeaderValue::len).sum();
    if bytes > 8 << 10 { usize::MAX } else { LINE_BYTES_MAX.saturating_sub(bytes) }
}

fn read<'a>(name: &str, headers: &'a HeaderMap, guard: &Guard) -> Option<&'a str> {
    all(headers, guard).find(|(other, _)| *other == name).map(|(_, value)| value)
}

/// The names and values of the console's cookies.
fn all<'a>(headers: &'a HeaderMap, guard: &Guard) -> impl Iterator<Item = (&'a str, &'a str)> {
    let lines = headers.get_all(header::COOKIE).iter().filter_map(|line| line.to_str().ok());
    let cookies = lines.flat_map(Cookie::split_parse).flatten();
    cookies.filter_map(|it| Some((it.name_raw()?.strip_prefix(prefix(guard))?, it.value_raw()?)))
}

/// An empty `value` deletes the cookie.
fn set(name: &str, value: &str, guard: &Guard) -> HeaderValue {
    set_for(value.is_empty().then_some(Duration::ZERO), name, value, guard)
}

/// `Lax` lets a link from a colleague open with the session, and the provider's redirect arrive with its login.
fn set_for(time: Option<Duration>, name: &str, value: &str, guard: &Guard) -> HeaderValue {
    let cookie = Cookie::build((format!("{}{name}", prefix(guard)), value)).path("/");
    let mut cookie = cookie.http_only(true).same_site(SameSite::Lax).secure(guard.has_tls).build();
    cookie.set_max_age(time);
    cookie.to_string().parse().expect("the values are base64")
}

/// Browsers let no other host set a cookie whose name begins with `__Host-`.
fn prefix(guard: &Guard) -> &'static str {
    if guard.has_tls { "__Host-thalweg-" } else { "thalweg-" }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::route::Route;

    /// A browser that has a session of this size.
    fn browser(bytes: usize) -> HeaderMap {
        let line = format!("thalweg-session={}", "x".repeat(bytes));
        HeaderMap::from_iter([(header::COOKIE, line.parse().unwrap())])
    }

    /// As a browser would store it.
    fn store(set: &HeaderValue, headers: &mut HeaderMap) {
        let cookie = Cookie::parse(set.to_str().unwrap()).unwrap();
        let others = Cookie::split_parse(headers[header::COOKIE].to_str().unwrap()).flatten();
        let all = others.filter(|it| it.name() != cookie.name()).chain([cookie.clone()]);
        let all: Vec<_> =
            all.filter(|it| !it.value().is_empty()).map(|it| it.stripped().to_string()).collect();
        headers.insert(header::COOKIE, all.join("; ").parse().unwrap());
    }

    #[test]
    fn logins_never_make_the_cookies_too_large_for_a_proxy() {
        let (guard, next) = (Guard::default(), Route::Topic.of_topic(&"x".repeat(2500)));
        for (session_bytes, keeps_next) in [(100, true), (7000, false), (9000, true)] {
            let mut headers = browser(session_bytes);
            for _ in 0..6 {
                let verifier = Verifier::random();
                for set in begin_login(&verifier, &next, &headers, &guard) {
                    store(&set, &mut headers);
                }
                let (_, kept) = login(&verifier.state(), &headers, &guard).unwrap();
                assert_eq!(kept == next.to_string(), keeps_next);
                assert!(headers[header::COOKIE].len() <= LINE_BYTES_MAX || session_bytes == 9000);
            }
        }
    }

    #[test]
    fn beside_a_large_session_a_notice_loses_its_link() {
        let guard = Guard::default();
        for (session_bytes, keeps_link) in [(100, true), (7500, false)] {
            let link = Some(Route::Topic.of_topic(&"x".repeat(900)));
            let mut headers = browser(session_bytes);
            let set = set_notice(Notice { text: "Done".to_owned(), link }, &headers, &guard);
            store(&set, &mut headers);
            assert_eq!(notice(&headers, &guard).unwrap().link.is_some(), keeps_link);
        }
    }
}
