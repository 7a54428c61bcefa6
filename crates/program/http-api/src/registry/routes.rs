//! The call behind each route, and its response as JSON.

use serde_json::{Value, json};
use thalweg_proto::registry::v1 as proto;
use thalweg_proto::registry::v1::registry_client::RegistryClient;

use super::Refused;
use super::input::Input;
use crate::gateway::Gateway;

type Answer = Result<Value, Refused>;

pub(super) struct Routes {
    pub(super) registry: RegistryClient<Gateway>,
    pub(super) input: Input,
}

/// What is shown of an id.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum View {
    Whole,
    Text,
    Subjects,
    Versions,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Setting {
    Level,
    Mode,
}

impl Routes {
    pub(super) async fn register(mut self, subject: &str) -> Answer {
        let input = &self.input;
        // Clients that have no id send 0 or -1.
        let imported = match input.member::<i32>("id")?.filter(|id| *id > 0) {
            Some(id) => Some(proto::SubjectVersion {
                id,
                version: input.member("version")?.unwrap_or(0).max(0),
                guid: input.member("guid")?.unwrap_or_default(),
                ..Default::default()
            }),
            None => None,
        };
        let (subject, schema, normalize) =
            (subject.to_owned(), input.schema()?, input.flag("normalize"));
        let request = proto::RegisterSchemaRequest { subject, schema, normalize, imported };
        Ok(version_json(
            self.registry.register_schema(request).await?.into_inner().version.unwrap_or_default(),
        ))
    }

    pub(super) async fn look_up(mut self, subject: &str) -> Answer {
        let request = proto::LookUpSchemaRequest {
            subject: subject.to_owned(),
            schema: self.input.schema()?,
            normalize: self.input.flag("normalize"),
            include_deleted: self.input.flag("deleted"),
            serialized: self.input.is_serialized(),
        };
        Ok(version_json(
            self.registry.look_up_schema(request).await?.into_inner().version.unwrap_or_default(),
        ))
    }

    pub(super) async fn check(mut self, subject: &str, version: Option<&str>) -> Answer {
        let (subject, schema) = (subject.to_owned(), self.input.schema()?);
        let request =
            proto::CheckSchemaRequest { subject, schema, version: version.map_or(Ok(0), number)? };
        let faults = self.registry.check_schema(request).await?.into_inner().incompatibilities;
        let mut json = json!({ "is_compatible": faults.is_empty() });
        if self.input.flag("verbose") {
            json["messages"] = faults.into_iter().map(|fault| fault.message).collect();
        }
        Ok(json)
    }

    pub(super) async fn schema(mut self, id: &str, guid: &str, view: View) -> Answer {
        let wants_max_id = self.input.flag("fetchMaxId");
        let request = proto::GetSchemaRequest {
            id: id
                .parse()
                .map_err(|_| Refused::new(40403, format!("Schema {id:.40} not found")))?,
            guid: guid.to_owned(),
            serialized: self.input.is_serialized(),
            with_uses: wants_max_id || matches!(view, View::Subjects | View::Versions),
        };
        let mut found = self.registry.get_schema(request).await?.into_inner();
        found.uses.retain(|it| !it.deleted || self.input.flag("deleted"));
        let schema = found.schema.unwrap_or_default();
        Ok(match view {
            View::Text => schema.text.into(),
            View::Whole => {
                let mut json = schema_json(schema, found.guid);
                json["id"] = found.id.into();
                if wants_max_id {
                    json["maxId"] = found.max_id.into();
                }
                json
            }
            View::Subjects => {
                found.uses.dedup_by(|one, other| one.subject == other.subject);
                self.paged(found.uses.into_iter().map(|it| it.subject))
            }
            View::Versions => self.paged(
                found
                    .uses
                    .into_iter()
                    .map(|it| json!({ "subject": it.subject, "version": it.version })),
            ),
        })
    }

    pub(super) async fn all_schemas(mut self) -> Answer {
        let (skip, limit) = self.input.page();
        let version = if self.input.flag("latestOnly") { -1 } else { 0 };
        let request = proto::ListVersionsRequest {
            prefix: self.prefix(),
            skip,
            limit,
            ..self.listing("", version, true)
        };
        Ok(self
            .registry
            .list_versions(request)
            .await?
            .into_inner()
            .versions
            .into_iter()
            .map(version_json)
            .collect())
    }

    pub(super) async fn subjects(mut self) -> Answer {
        let only_deleted = self.input.flag("deletedOnly");
        let request = proto::ListSubjectsRequest {
            prefix: self.prefix(),
            include_deleted: only_deleted || self.input.flag("deleted"),
        };
        let subjects =
            self.registry.list_subjects(request).await?.into_inner().subjects.into_iter();
        Ok(self.paged(subjects.filter(|it| it.deleted || !only_deleted).map(|it| it.name)))
    }

    pub(super) async fn versions(mut self, subject: &str) -> Answer {
        let (mut request, only_deleted) =
            (self.listing(subject, 0, false), self.input.flag("deletedOnly"));
        request.include_deleted |= only_deleted;
        let versions =
            self.registry.list_versions(request).await?.into_inner().versions.into_iter();
        Ok(self.paged(versions.filter(|it| it.deleted || !only_deleted).map(|it| it.version)))
    }

    pub(super) async fn version(mut self, subject: &str, version: &str) -> Answer {
        Ok(version_json(self.one(subject, version, true).await?))
    }

    pub(super) async fn referrers(mut self, subject: &str, version: &str) -> Answer {
        let found = self.one(subject, version, false).await?;
        Ok(self.paged(found.referenced_by.into_iter()))
    }

    pub(super) async fn delete(mut self, subject: &str, version: Option<&str>) -> Answer {
        let (subject, permanent) = (subject.to_owned(), self.input.flag("permanent"));
        let request = proto::DeleteVersionsRequest {
            subject,
            version: version.map_or(Ok(0), number)?,
            permanent,
        };
        Ok(self.registry.delete_versions(request).await?.into_inner().versions.into())
    }

    pub(super) async fn setting(mut self, setting: Setting, subject: &str) -> Answer {
        let falls_back = subject.is_empty() || self.input.flag("defaultToGlobal");
        let request =
            proto::DescribeSettingsRequest { subject: subject.to_owned(), with_all: false };
        let found = self.registry.describe_settings(request).await?.into_inner();
        setting.json(if falls_back { found.effective } else { found.own }.unwrap_or_default())
    }

    pub(super) async fn set(mut self, setting: Setting, subject: &str) -> Answer {
        let (name, code) =
            if setting == Setting::Level { ("compatibility", 42203) } else { ("mode", 42204) };
        // Some clients send what a GET has returned.
        let value = self
            .input
            .member::<String>(name)?
            .or(self.input.member("compatibilityLevel")?.filter(|_| setting == Setting::Level));
        let value = value
            .filter(|it| !it.is_empty())
            .ok_or_else(|| Refused::new(code, format!("Invalid {name}: it is missing")))?;
        self.alter(setting, subject, &value).await?;
        Ok(json!({ name: value.to_uppercase() }))
    }

    /// It returns what was set.
    pub(super) async fn unset(mut self, setting: Setting, subject: &str) -> Answer {
        let mut previous = self.alter(setting, subject, "").await?;
        if subject.is_empty() {
            for (value, default) in
                [(&mut previous.level, "BACKWARD"), (&mut previous.mode, "READWRITE")]
            {
                if value.is_empty() {
                    default.clone_into(value);
                }
            }
        }
        setting
            .json(previous)
            .map_err(|_| Refused::new(40401, format!("Subject '{subject}' not found")))
    }

    async fn alter(
        &mut self,
        setting: Setting,
        subject: &str,
        value: &str,
    ) -> Result<proto::Settings, Refused> {
        let given = |its| (setting == its).then(|| value.to_owned());
        let (level, mode, force) =
            (given(Setting::Level), given(Setting::Mode), self.input.flag("force"));
        let request =
            proto::AlterSettingsRequest { subject: subject.to_owned(), level, mode, force };
        Ok(self.registry.alter_settings(request).await?.into_inner().previous.unwrap_or_default())
    }

    async fn one(
        &mut self,
        subject: &str,
        version: &str,
        with_schema: bool,
    ) -> Result<proto::SubjectVersion, Refused> {
        let request = self.listing(subject, number(version)?, with_schema);
        Ok(self
            .registry
            .list_versions(request)
            .await?
            .into_inner()
            .versions
            .pop()
            .unwrap_or_default())
    }

    fn listing(
        &self,
        subject: &str,
        version: i32,
        with_schemas: bool,
    ) -> proto::ListVersionsRequest {
        let (subject, include_deleted, serialized) =
            (subject.to_owned(), self.input.flag("deleted"), self.input.is_serialized());
        proto::ListVersionsRequest {
            subject,
            version,
            include_deleted,
            with_schemas,
            serialized,
            ..Default::default()
        }
    }

    /// Clients put `:*:` in front for all contexts, or `:.:` for the default one.
    fn prefix(&self) -> String {
        let prefix = self.input.parameter("subjectPrefix");
        prefix
            .strip_prefix(":*:")
            .or_else(|| prefix.strip_prefix(":.:"))
            .unwrap_or(prefix)
            .to_owned()
    }

    fn paged(&self, items: impl Iterator<Item: Into<Value>>) -> Value {
        let (skip, limit) = self.input.page();
        items
            .skip(skip as usize)
            .take(if limit == 0 { usize::MAX } else { limit as usize })
            .collect()
    }
}

impl Setting {
    fn json(self, proto::Settings { subject, level, mode }: proto::Settings) -> Answer {
        let (member, value, code, noun) = match self {
            Self::Level => ("compatibilityLevel", level, 40408, "compatibility level"),
            Self::Mode => ("mode", mode, 40409, "mode"),
        };
        match value.is_empty() {
            true => {
                Err(Refused::new(code, format!("Subject '{subject}' has no {noun} of its own")))
            }
            false => Ok(json!({ member: value })),
        }
    }
}

fn number(version: &str) -> Result<i32, Refused> {
    match version.parse() {
        Ok(number @ (-1 | 1..)) => Ok(number),
        _ if version.eq_ignore_ascii_case("latest") => Ok(-1),
        _ => Err(Refused::new(
            42202,
            format!(
                "The specified version '{version:.40}' is not a valid version id: use a number from 1, or latest"
            ),
        )),
    }
}

fn schema_json(proto::Schema { format, text, references }: proto::Schema, guid: String) -> Value {
    let mut json = json!({ "guid": guid, "schemaType": format, "schema": text });
    if !references.is_empty() {
        let one = |it: proto::Reference| json!({ "name": it.name, "subject": it.subject, "version": it.version });
        json["references"] = references.into_iter().map(one).collect();
    }
    json
}

fn version_json(found: proto::SubjectVersion) -> Value {
    let mut json = schema_json(found.schema.unwrap_or_default(), found.guid);
    json["subject"] = found.subject.into();
    json["version"] = found.version.into();
    json["id"] = found.id.into();
    if found.deleted {
        json["deleted"] = true.into();
    }
    json
}
