//! The call behind each route of schemas and subjects, and its response as JSON.

use serde_json::{Value, json};
use thalweg_proto::registry::v1 as proto;
use thalweg_proto::registry::v1::registry_client::RegistryClient;
use thalweg_registry_core::confluent::unqualified;

use super::Refused;
use super::input::Input;
use crate::gateway::Gateway;

pub(super) type Answer = Result<Value, Refused>;

pub(super) struct Routes {
    pub(super) registry: RegistryClient<Gateway>,
    pub(super) input: Input,
}

/// What is shown of an id or a guid.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum View {
    Whole,
    Text,
    Subjects,
    Versions,
    Ids,
}

impl Routes {
    pub(super) async fn register(&mut self, subject: &str) -> Answer {
        let input = &mut self.input;
        // Clients that have no id send 0 or -1.
        let imported = match input.member::<i32>("id")?.filter(|id| *id > 0) {
            Some(id) => Some(proto::SubjectVersion {
                id,
                guid: input.member("guid")?.unwrap_or_default(),
                deleted: input.member("deleted")?.unwrap_or_default(),
                ..Default::default()
            }),
            None => None,
        };
        let request = proto::RegisterSchemaRequest {
            subject: subject.to_owned(),
            schema: input.schema()?,
            normalize: input.flag("normalize"),
            version: input.version()?,
            imported,
        };
        let response = self.registry.register_schema(request).await?.into_inner();
        let mut added = response.version.unwrap_or_default();
        if self.input.is_serialized() {
            let request =
                proto::GetSchemaRequest { id: added.id, serialized: true, ..Default::default() };
            added.schema = self.registry.get_schema(request).await?.into_inner().schema;
        }
        Ok(version_json(added))
    }

    pub(super) async fn look_up(&mut self, subject: &str) -> Answer {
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

    pub(super) async fn check(&mut self, subject: &str, version: Option<&str>) -> Answer {
        let request = proto::CheckSchemaRequest {
            subject: subject.to_owned(),
            schema: self.input.schema()?,
            version: version.map_or(Ok(0), number)?,
            normalize: self.input.flag("normalize"),
        };
        let faults = self.registry.check_schema(request).await?.into_inner().incompatibilities;
        let mut json = json!({ "is_compatible": faults.is_empty() });
        if self.input.flag("verbose") {
            json["messages"] = faults.into_iter().map(|fault| fault.message).collect();
        }
        Ok(json)
    }

    pub(super) async fn schema(&mut self, id: &str, guid: &str, view: View) -> Answer {
        let is_list = !matches!(view, View::Whole | View::Text);
        let wants_max_id = view == View::Whole && self.input.flag("fetchMaxId");
        let request = proto::GetSchemaRequest {
            id: id
                .parse()
                .map_err(|_| Refused::new(40403, format!("Schema {id:.40} not found")))?,
            guid: guid.to_owned(),
            subject: unqualified(&self.input.parameter("subject")).to_owned(),
            serialized: !is_list && self.is_serialized()?,
            with_uses: is_list || wants_max_id,
        };
        let mut found = self.registry.get_schema(request).await?.into_inner();
        let shows_deleted = is_list && self.input.flag("deleted");
        found.uses.retain(|it| !it.deleted || shows_deleted);
        let schema = found.schema.unwrap_or_default();
        Ok(match view {
            View::Text => schema.text.into(),
            View::Whole => {
                let used_in = found.used_in.unwrap_or_default();
                let mut json =
                    version_json(proto::SubjectVersion { schema: Some(schema), ..used_in });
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
            View::Ids => {
                found.guid_ids.iter().map(|id| json!({ "context": ".", "id": id })).collect()
            }
        })
    }

    pub(super) async fn all_schemas(&mut self) -> Answer {
        self.input.refuse(&["ruleType", "resourceType", "associationType", "lifecycle"])?;
        // No subject has an alias.
        self.input.pass_over(&["aliases"]);
        let (skip, limit) = self.input.page();
        let request = proto::ListVersionsRequest {
            prefix: self.prefix(),
            skip,
            limit,
            version: if self.input.flag("latestOnly") { -1 } else { 0 },
            with_schemas: true,
            serialized: self.input.is_serialized(),
            ..self.listing("")
        };
        Ok(self.list(request).await?.into_iter().map(version_json).collect())
    }

    pub(super) async fn subjects(&mut self) -> Answer {
        let only_deleted = self.input.flag("deletedOnly");
        let request = proto::ListSubjectsRequest {
            prefix: self.prefix(),
            include_deleted: self.input.flag("deleted") || only_deleted,
        };
        let subjects =
            self.registry.list_subjects(request).await?.into_inner().subjects.into_iter();
        Ok(self.paged(subjects.filter(|it| it.deleted || !only_deleted).map(|it| it.name)))
    }

    pub(super) async fn versions(&mut self, subject: &str) -> Answer {
        let (only_deleted, negates) =
            (self.input.flag("deletedOnly"), self.input.flag("deletedAsNegative"));
        let mut request = self.listing(subject);
        request.include_deleted |= only_deleted || negates;
        let versions =
            self.list(request).await?.into_iter().filter(|it| it.deleted || !only_deleted);
        Ok(self
            .paged(versions.map(|it| if negates && it.deleted { -it.version } else { it.version })))
    }

    pub(super) async fn version(&mut self, subject: &str, version: &str) -> Answer {
        let request = proto::ListVersionsRequest {
            version: number(version)?,
            with_schemas: true,
            serialized: self.is_serialized()?,
            ..self.listing(subject)
        };
        Ok(version_json(self.list(request).await?.pop().unwrap_or_default()))
    }

    pub(super) async fn referrers(&mut self, subject: &str, version: &str) -> Answer {
        let request =
            proto::ListVersionsRequest { version: number(version)?, ..self.listing(subject) };
        let found = self.list(request).await?.pop().unwrap_or_default();
        Ok(self.paged(found.referenced_by.into_iter()))
    }

    pub(super) fn contexts(&mut self) -> Value {
        let prefix = self.input.parameter("contextPrefix");
        self.paged(["."].into_iter().filter(|name| name.starts_with(&prefix)))
    }

    pub(super) async fn delete(&mut self, subject: &str, version: Option<&str>) -> Answer {
        let (subject, permanent) = (subject.to_owned(), self.input.flag("permanent"));
        let request = proto::DeleteVersionsRequest {
            subject,
            version: version.map_or(Ok(0), number)?,
            permanent,
        };
        Ok(self.registry.delete_versions(request).await?.into_inner().versions.into())
    }

    async fn list(
        &mut self,
        request: proto::ListVersionsRequest,
    ) -> Result<Vec<proto::SubjectVersion>, Refused> {
        Ok(self.registry.list_versions(request).await?.into_inner().versions)
    }

    fn listing(&mut self, subject: &str) -> proto::ListVersionsRequest {
        let (subject, include_deleted) = (subject.to_owned(), self.input.flag("deleted"));
        proto::ListVersionsRequest { subject, include_deleted, ..Default::default() }
    }

    /// Takes the parameters that say how to show one schema.
    fn is_serialized(&mut self) -> Result<bool, Refused> {
        self.input.refuse(&["findTags"])?;
        // In the default context a qualified reference is the plain one.
        self.input.pass_over(&["referenceFormat"]);
        Ok(self.input.is_serialized())
    }

    /// Clients put `:*:` in front for all contexts.
    fn prefix(&mut self) -> String {
        let prefix = self.input.parameter("subjectPrefix");
        unqualified(prefix.strip_prefix(":*:").unwrap_or(&prefix)).to_owned()
    }

    fn paged(&mut self, items: impl Iterator<Item: Into<Value>>) -> Value {
        let (skip, limit) = self.input.page();
        items
            .skip(skip as usize)
            .take(if limit == 0 { usize::MAX } else { limit as usize })
            .collect()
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

fn version_json(found: proto::SubjectVersion) -> Value {
    let proto::SubjectVersion { subject, version, id, guid, deleted, schema, .. } = found;
    let proto::Schema { format, text, references } = schema.unwrap_or_default();
    let mut json = json!({
        "guid": guid, "schemaType": format, "schema": text, "subject": subject, "version": version, "id": id,
    });
    if !references.is_empty() {
        let one = |it: proto::Reference| json!({ "name": it.name, "subject": it.subject, "version": it.version });
        json["references"] = references.into_iter().map(one).collect();
    }
    if deleted {
        json["deleted"] = true.into();
    }
    json
}
