//! The line that tells of a change, on the page that the user returns to. It travels in a cookie, so no link can put words on a page.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use maud::{Output, ToHtml, html};

use crate::html::text;
use crate::route::Address;

/// With a longer link, the cookie could be too large.
const LINK_BYTES_MAX: usize = 1000;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Notice {
    pub(crate) text: String,
    /// Where the result can be seen.
    pub(crate) link: Option<Address>,
}

impl Notice {
    pub(crate) fn to_cookie(&self) -> String {
        let link =
            self.link.as_ref().map(Address::to_string).filter(|it| it.len() <= LINK_BYTES_MAX);
        BASE64.encode(format!("{} {}", link.unwrap_or_default(), text::shortened(&self.text)))
    }

    pub(crate) fn of_cookie(cookie: &str) -> Option<Self> {
        let decoded = String::from_utf8(BASE64.decode(cookie).ok()?).ok()?;
        let (link, text) = decoded.split_once(' ')?;
        Some(Self { text: text.to_owned(), link: Address::parse(link) })
    }
}

impl ToHtml for Notice {
    fn append_html_to(&self, output: &mut Output) {
        output.push(html! {
            p.done role="status" {
                (text::name(&self.text))
                @if let Some(link) = &self.link { " " a href=(link) { "See the result" } }
            }
        });
    }
}
