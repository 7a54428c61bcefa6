//! One request for a page: who asks, and for what.

use std::str::FromStr;
use std::sync::Arc;

use thalweg_notation::StartAt;
use thalweg_types::access::Right;
use thalweg_types::{Caller, TopicId};

use crate::Shared;
use crate::gateway::Gateway;
use crate::identity::{self, Credential};
use crate::problem::Problem;
use crate::route::Address;

#[derive(Clone)]
pub(crate) struct Visit {
    pub(crate) shared: Arc<Shared>,
    pub(crate) caller: Arc<Caller>,
    pub(crate) credential: Credential,
    /// `Some` if the browser has logged in at the provider, and goes there again when its session has ended. See [`crate::cookies::unused_logins`].
    pub(crate) unused_logins: Option<u8>,
    /// For a change, it includes the fields of the form.
    pub(crate) address: Address,
    /// Every form that changes something must send it back.
    pub(crate) token: String,
    pub(crate) gateway: Gateway,
    /// The page of this console that the browser comes from.
    pub(crate) referrer: Option<Address>,
    /// Only the live parts of the page are needed.
    pub(crate) is_update: bool,
}

impl Visit {
    /// A parameter as it was sent. Empty if it is missing.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.address.get(name)
    }

    pub(crate) fn required(&self, name: &str) -> Result<&str, Problem> {
        let missing = || Problem::not_found(format!("the address names no {name}"));
        Some(self.text(name)).filter(|text| !text.is_empty()).ok_or_else(missing)
    }

    /// `None` if the parameter is missing or blank.
    pub(crate) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, Problem> {
        let text = self.text(name).trim();
        let invalid = |_| Problem::input(format!("{text:.40?} is not a valid number for {name}"));
        (!text.is_empty()).then(|| text.parse().map_err(invalid)).transpose()
    }

    /// A position, such as an offset or a time. `None` if the parameter is missing or blank.
    pub(crate) fn position(&self, name: &str) -> Result<Option<StartAt>, Problem> {
        let text = Some(self.text(name).trim()).filter(|text| !text.is_empty());
        text.map(str::parse).transpose().map_err(Problem::input)
    }

    /// The same for a position that must be a time.
    pub(crate) fn time_ms(&self, name: &str) -> Result<Option<i64>, Problem> {
        match self.position(name) {
            Ok(None) => Ok(None),
            Ok(Some(StartAt::Timestamp(time))) => Ok(Some(time.0)),
            _ => Err(Problem::input(format!(
                "{:.40?} is not a time: expected an age such as 12h, or a time such as 2026-01-31T12:00",
                self.text(name)
            ))),
        }
    }

    /// Where the user was before a change began. Forms hand it on as `back`.
    pub(crate) fn back(&self) -> Option<Address> {
        let back = Address::parse(self.text("back")).or_else(|| self.referrer.clone());
        back.filter(|address| !address.route().is_form())
    }

    /// Checks a permission for data that a page takes from the survey, where no call checks it.
    pub(crate) fn check(&self, right: Right<'_>) -> Result<(), Problem> {
        let checked = self.shared.parts.authorizer.check(&self.caller, right);
        checked.map_err(|refusal| thalweg_rpc::Error::from(refusal).into())
    }

    pub(crate) fn may(&self, right: Right<'_>) -> bool {
        self.shared.parts.authorizer.allows(&self.caller, right)
    }

    /// It checks no permission, so it is for a topic that a call has already shown to the visitor.
    pub(crate) fn topic_id(&self, name: &str) -> Option<TopicId> {
        self.shared.parts.feed.with_image(|image| image.topic(name).map(|topic| topic.id))
    }

    pub(crate) fn takes_tokens(&self) -> bool {
        identity::takes_tokens(&self.shared.parts, &self.caller)
    }

    /// Whether the token has expired since the request came, and the next request will get a new one without the user's help.
    pub(crate) fn awaits_renewal(&self) -> bool {
        (self.credential == Credential::Header || self.unused_logins.is_some())
            && !self.shared.parts.authenticator.holds(&self.caller.identity)
    }

    pub(crate) fn now_ms(&self) -> i64 {
        self.shared.parts.clock.now().0
    }
}
