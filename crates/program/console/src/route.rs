//! Maps pages to URLs and back.
//!
//! A name that a client has chosen reaches an address only as the encoded value of a parameter, after a fixed path.

use std::fmt::{self, Display};

/// What a path shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Route {
    Cluster,
    Broker,
    Backups,
    Mirrors,
    Topics,
    DeletedTopics,
    Topic,
    Configs,
    Config,
    Records,
    Record,
    Download,
    Bytes,
    Tail,
    Write,
    Groups,
    Group,
    Diagnosis,
    Reset,
    Queues,
    Queue,
    QueueConfig,
    Schemas,
    Subject,
    AddSchema,
    Transactions,
    Clients,
    Security,
    Audit,
    Login,
    Logout,
    SignOn,
    Callback,
    Handover,
    Change(Action),
}

/// A change with a preview and a confirmation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    CreateTopic,
    AddPartitions,
    ChangeConfig,
    EmptyTopic,
    DeleteTopic,
    RestoreTopic,
    SendAgain,
    SendBack,
    Discard,
    BackUp,
    DeleteGroup,
    DeleteOffsets,
    AbortTransaction,
    AddUser,
    ChangePassword,
    DeleteUser,
    AddMember,
    RemoveMember,
    AddRule,
    RemoveRule,
    SetQuota,
    DeleteQuota,
}

const PATHS: [(Route, &str); 56] = [
    (Route::Cluster, "/"),
    (Route::Broker, "/broker"),
    (Route::Backups, "/backups"),
    (Route::Mirrors, "/mirrors"),
    (Route::Topics, "/topics"),
    (Route::DeletedTopics, "/deleted-topics"),
    (Route::Topic, "/topic"),
    (Route::Configs, "/topic/configs"),
    (Route::Config, "/topic/config"),
    (Route::Records, "/topic/records"),
    (Route::Record, "/topic/record"),
    (Route::Download, "/topic/download"),
    (Route::Bytes, "/topic/record/bytes"),
    (Route::Tail, "/topic/tail"),
    (Route::Write, "/topic/write"),
    (Route::Groups, "/groups"),
    (Route::Group, "/group"),
    (Route::Diagnosis, "/group/diagnosis"),
    (Route::Reset, "/group/reset"),
    (Route::Queues, "/queues"),
    (Route::Queue, "/queue"),
    (Route::QueueConfig, "/queue/config"),
    (Route::Schemas, "/schemas"),
    (Route::AddSchema, "/schemas/add"),
    (Route::Subject, "/schemas/subject"),
    (Route::Transactions, "/transactions"),
    (Route::Clients, "/clients"),
    (Route::Security, "/security"),
    (Route::Audit, "/audit"),
    (Route::Login, "/login"),
    (Route::Logout, "/logout"),
    (Route::SignOn, "/login/provider"),
    (Route::Callback, "/login/callback"),
    (Route::Handover, "/login/continue"),
    (Route::Change(Action::CreateTopic), "/topic/create"),
    (Route::Change(Action::AddPartitions), "/topic/add-partitions"),
    (Route::Change(Action::ChangeConfig), "/topic/change-config"),
    (Route::Change(Action::EmptyTopic), "/topic/empty"),
    (Route::Change(Action::DeleteTopic), "/topic/delete"),
    (Route::Change(Action::SendAgain), "/topic/send-again"),
    (Route::Change(Action::RestoreTopic), "/topic/restore"),
    (Route::Change(Action::SendBack), "/queue/send-back"),
    (Route::Change(Action::Discard), "/queue/discard"),
    (Route::Change(Action::BackUp), "/backups/now"),
    (Route::Change(Action::DeleteGroup), "/group/delete"),
    (Route::Change(Action::DeleteOffsets), "/group/delete-offsets"),
    (Route::Change(Action::AbortTransaction), "/transactions/abort"),
    (Route::Change(Action::AddUser), "/security/add-user"),
    (Route::Change(Action::ChangePassword), "/security/change-password"),
    (Route::Change(Action::DeleteUser), "/security/delete-user"),
    (Route::Change(Action::AddMember), "/security/add-member"),
    (Route::Change(Action::RemoveMember), "/security/remove-member"),
    (Route::Change(Action::AddRule), "/security/add-rule"),
    (Route::Change(Action::RemoveRule), "/security/remove-rule"),
    (Route::Change(Action::SetQuota), "/security/set-quota"),
    (Route::Change(Action::DeleteQuota), "/security/delete-quota"),
];

/// A path of this console with its parameters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Address {
    route: Route,
    parameters: Vec<(String, String)>,
}

impl Route {
    pub(crate) fn of_path(path: &str) -> Option<Self> {
        PATHS.iter().find(|(_, known)| *known == path).map(|(route, _)| *route)
    }

    pub(crate) fn path(self) -> &'static str {
        PATHS.iter().find(|(route, _)| *route == self).expect("every route has a path").1
    }

    pub(crate) fn address(self) -> Address {
        Address { route: self, parameters: Vec::new() }
    }

    pub(crate) fn of_topic(self, topic: &str) -> Address {
        self.address().with("topic", topic)
    }

    pub(crate) fn of_group(self, group: &str) -> Address {
        self.address().with("group", group)
    }

    /// Whether the page is a step of a change, and so no place to return to.
    pub(crate) fn is_form(self) -> bool {
        use Route::{AddSchema, Change, Config, QueueConfig, Reset};
        matches!(self, Change(_) | Config | QueueConfig | Reset | AddSchema) || self.is_login()
    }

    /// Whether it begins or ends a session, and so is open to anybody.
    pub(crate) fn is_login(self) -> bool {
        matches!(self, Self::Login | Self::Logout | Self::SignOn | Self::Callback | Self::Handover)
    }

    /// The entry of the main navigation that it belongs to.
    pub(crate) fn section(self) -> Self {
        match self.path().split('/').nth(1) {
            Some("broker") => Self::Cluster,
            Some("backups") => Self::Backups,
            Some("topic" | "deleted-topics") => Self::Topics,
            Some("queue") => Self::Queues,
            Some("group") => Self::Groups,
            Some("schemas") => Self::Schemas,
            Some("transactions") => Self::Transactions,
            Some("security") => Self::Security,
            _ => self,
        }
    }
}

impl Action {
    pub(crate) fn address(self) -> Address {
        Route::Change(self).address()
    }
}

impl Address {
    /// `None` unless `text` is a path of this console, with or without parameters.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (path, query) = text.split_once('?').unwrap_or((text, ""));
        Some(Route::of_path(path)?.address().with_encoded(query.as_bytes()))
    }

    /// Adds the parameters of a query or of a form.
    pub(crate) fn with_encoded(mut self, encoded: &[u8]) -> Self {
        self.parameters.extend(form_urlencoded::parse(encoded).into_owned());
        self
    }

    /// Sets or replaces a parameter.
    pub(crate) fn with(self, name: &str, value: impl Display) -> Self {
        self.with_all(name, [value])
    }

    /// Sets or replaces a parameter that may be repeated.
    pub(crate) fn with_all(self, name: &str, values: impl IntoIterator<Item: Display>) -> Self {
        let mut address = self.without(name);
        address.parameters.extend(values.into_iter().map(|it| (name.to_owned(), it.to_string())));
        address
    }

    pub(crate) fn without(mut self, name: &str) -> Self {
        self.parameters.retain(|(known, _)| known != name);
        self
    }

    /// Another page with the same parameters.
    pub(crate) fn at(self, route: Route) -> Self {
        Self { route, ..self }
    }

    /// Whether it is the page `other`, perhaps with further parameters.
    pub(crate) fn is_within(&self, other: &Self) -> bool {
        self.route == other.route && other.parameters().all(|(name, value)| self.get(name) == value)
    }

    pub(crate) fn route(&self) -> Route {
        self.route
    }

    /// Empty if it is missing.
    pub(crate) fn get(&self, name: &str) -> &str {
        let found = self.parameters.iter().find(|(known, _)| known == name);
        found.map_or("", |(_, value)| value)
    }

    /// The values of a parameter that may be repeated.
    pub(crate) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.parameters().filter(move |(known, _)| *known == name).map(|(_, value)| value)
    }

    /// Those that are not empty.
    pub(crate) fn parameters(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.parameters.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        all.filter(|(_, value)| !value.is_empty())
    }
}

impl Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.route.path())?;
        let mut query = form_urlencoded::Serializer::new(String::new());
        query.extend_pairs(self.parameters());
        match query.finish() {
            query if query.is_empty() => Ok(()),
            query => write!(f, "?{query}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn an_address_elsewhere_is_not_one_of_the_console() {
        for text in ["//example.com/", "https://example.com/", "javascript:x", "/\\x", "/topics/.."]
        {
            assert_eq!(Address::parse(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_name_stays_a_parameter(group in "(?s).{1,40}") {
            let text = Route::Group.of_group(&group).to_string();
            let encoded = text.strip_prefix("/group?group=").unwrap();
            prop_assert!(encoded.bytes().all(|b| b.is_ascii_alphanumeric() || b"%+*-._".contains(&b)));
            let parsed = Address::parse(&text).unwrap();
            prop_assert_eq!(parsed.get("group"), group);
        }
    }
}
