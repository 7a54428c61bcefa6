//! Asks both registries what clients would ask, and lists the differences. The import fails only on one that would stop a producer.

use std::collections::BTreeSet;

use serde_json::Value;
use thalweg_doctor::View;
use thalweg_proto::registry::v1 as proto;

use super::contents::{Contents, Version, body};
use super::foreign::{Foreign, encoded};
use super::{Report, refusal};
use crate::client::{Failure, Server};

struct Both<'a> {
    here: &'a Server,
    there: &'a Foreign,
    report: &'a mut Report,
}

pub(super) async fn run(
    server: &Server,
    foreign: &Foreign,
    contents: &Contents,
    copied: &[&Version],
    report: &mut Report,
) -> Result<(), Failure> {
    let mut both = Both { here: server, there: foreign, report };
    both.list(contents).await?;
    let mut unanswered = Vec::new();
    for version in copied.iter().filter(|it| !it.is_deleted) {
        unanswered.extend(both.ask_about(version).await?.err());
    }
    if let Some(why) = unanswered.first() {
        let what =
            format!("{} of {} versions could not be compared", unanswered.len(), copied.len());
        both.report.note(&what, why);
    }
    Ok(())
}

impl Both<'_> {
    /// Names the versions that only this registry has.
    async fn list(&mut self, contents: &Contents) -> Result<(), Failure> {
        let theirs =
            BTreeSet::from_iter(contents.versions.iter().map(|it| (&it.subject, it.version)));
        let request = proto::ListVersionsRequest::default();
        let listed = self.here.answer(self.here.registry().list_versions(request).await)?;
        if let Some(gap) = View::of(listed.filtered).gap("subjects here") {
            self.report.note("not all subjects were compared", &gap);
        }
        for ours in listed.versions {
            if !theirs.contains(&(&ours.subject, ours.version)) {
                self.report.note(
                    &format!("version {} of {}", ours.version, ours.subject),
                    "it is only here",
                );
            }
        }
        Ok(())
    }

    /// The inner error says why the other registry did not answer. A read-only user often may not make this call.
    async fn ask_about(&mut self, version: &Version) -> Result<Result<(), String>, Failure> {
        let (stored, subject) = (version.schema(), encoded(&version.subject));
        let mut forms = vec![("its text", stored.clone())];
        let other_form = match stored.format.as_str() {
            "PROTOBUF" => Some(("its descriptor", "serialized", stored.references.clone())),
            "" | "AVRO" if !stored.references.is_empty() => {
                Some(("its text with the references written out", "resolved", Vec::new()))
            }
            _ => None,
        };
        // Generated code sends these forms.
        if let Some((name, form, references)) = other_form {
            let path = format!("/subjects/{subject}/versions/{}?format={form}", version.version);
            let found = self.there.ask::<Version>(&path, None).await.ok().flatten();
            let text = found.map(|it| it.text).filter(|text| *text != stored.text);
            forms.extend(
                text.map(|text| (name, proto::Schema { text, references, ..stored.clone() })),
            );
        }
        for (name, schema) in forms {
            match self
                .there
                .ask::<Value>(&format!("/subjects/{subject}"), Some(body(&schema)))
                .await
            {
                Ok(found) => {
                    self.look_up(version, name, schema, found.and_then(|it| it["id"].as_i64()))
                        .await?
                }
                Err(why) => return Ok(Err(why)),
            }
        }
        let path = format!("/compatibility/subjects/{subject}/versions/latest");
        match self.there.ask::<Value>(&path, Some(body(&stored))).await {
            Ok(verdict) => self
                .check(version, verdict.and_then(|it| it["is_compatible"].as_bool()))
                .await
                .map(Ok),
            Err(why) => Ok(Err(why)),
        }
    }

    async fn look_up(
        &mut self,
        version: &Version,
        form: &str,
        schema: proto::Schema,
        theirs: Option<i64>,
    ) -> Result<(), Failure> {
        let (subject, schema) = (version.subject.clone(), Some(schema));
        let request = proto::LookUpSchemaRequest { subject, schema, ..Default::default() };
        let ours = refusal(self.here.answer(self.here.registry().look_up_schema(request).await))?;
        let what = format!("{version}, looked up by {form}");
        match (theirs, ours.map(|it| i64::from(it.version.unwrap_or_default().id))) {
            (Some(theirs), Err(why)) => {
                self.report.fail(&what, &format!("id {theirs} there, but here: {why}"))
            }
            (Some(theirs), Ok(ours)) if theirs != ours => {
                self.report.note(
                    &what,
                    &format!("id {theirs} there, and here id {ours} of an equal schema"),
                );
            }
            (None, Ok(_)) => self.report.note(&what, "it is found only here"),
            _ => {}
        }
        Ok(())
    }

    async fn check(&mut self, version: &Version, theirs: Option<bool>) -> Result<(), Failure> {
        let (subject, schema) = (version.subject.clone(), Some(version.schema()));
        let request = proto::CheckSchemaRequest { subject, schema, version: -1, normalize: false };
        let ours = refusal(self.here.answer(self.here.registry().check_schema(request).await))?;
        let fault =
            ours.map_or_else(Some, |mut it| it.incompatibilities.pop().map(|it| it.message));
        let what = format!("{version}, checked against the latest");
        match (theirs, fault) {
            (Some(true), Some(why)) => {
                self.report.note(&what, &format!("compatible there, but here: {why}"))
            }
            (Some(false), None) => self.report.note(&what, "it is compatible only here"),
            _ => {}
        }
        Ok(())
    }
}
