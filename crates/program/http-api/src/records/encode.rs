//! `encode` and `encode_key`: the registry turns JSON into a schema's data before anything is written.

use thalweg_proto::producer::v1::Record;
use thalweg_proto::registry::v1::{EncodeJsonRequest, SubjectVersion};

use crate::gateway::Gateway;
use crate::problem::Problem;
use crate::query::Query;

/// Of the JSON in one call to the registry.
const CALL_BYTES_MAX: usize = 512 << 10;

/// For the key and for the value. Each is without its JSON.
#[derive(Clone)]
pub(super) struct Encoding([Option<EncodeJsonRequest>; 2]);

impl Encoding {
    pub(super) fn of(query: &mut Query, topic: &str) -> Result<Self, Problem> {
        let request = |given: String, is_key, message| {
            let numbered = given.rsplit_once(':').and_then(|it| Some((it.0, it.1.parse().ok()?)));
            let (subject, version) = numbered.unwrap_or((&given, -1));
            let subject = if subject == "true" { "" } else { subject }.to_owned();
            let topic = topic.to_owned();
            EncodeJsonRequest { subject, version, message, json: Vec::new(), topic, is_key }
        };
        let mut given = |name| Ok::<_, Problem>(query.text(name)?.filter(|it| it != "false"));
        let (key, value) = (given("encode_key")?, given("encode")?);
        let message = query.text("message")?;
        if message.is_some() && value.is_none() {
            return Err(Problem::input("the parameter message needs the parameter encode"));
        }
        Ok(Self([
            key.map(|given| request(given, true, String::new())),
            value.map(|given| request(given, false, message.unwrap_or_default())),
        ]))
    }

    /// By the subject and version of the key's schema and of the value's.
    pub(super) fn by(versions: [Option<SubjectVersion>; 2]) -> Self {
        let request = |SubjectVersion { subject, version, .. }| EncodeJsonRequest {
            subject,
            version,
            ..EncodeJsonRequest::default()
        };
        Self(versions.map(|version| version.map(request)))
    }

    /// For the key and for the value, whether it is encoded with its subject's latest version.
    pub(super) fn takes_latest(&self) -> [bool; 2] {
        self.0.each_ref().map(|request| request.as_ref().is_some_and(|it| it.version <= 0))
    }

    /// With the versions that lie so far before its own. `None` if there is no such number.
    pub(super) fn before(&self, steps: [i32; 2]) -> Option<Self> {
        let mut earlier = self.clone();
        for (request, steps) in earlier.0.iter_mut().zip(steps).filter(|(_, steps)| *steps > 0) {
            let version = &mut request.as_mut()?.version;
            *version = Some(*version - steps).filter(|version| *version > 0)?;
        }
        Some(earlier)
    }

    /// A null stays null. Afterwards this names the versions that it has used.
    pub(super) async fn apply(
        &mut self,
        gateway: &Gateway,
        records: &mut [Record],
    ) -> Result<(), Problem> {
        for (name, request) in ["key", "value"].into_iter().zip(&mut self.0) {
            let Some(request) = request else { continue };
            let refusal = |number: usize, why: &str| {
                Problem::input(format!("record {number}: the {name}: {why}; nothing was stored"))
            };
            let parts = records
                .iter_mut()
                .map(|it| if name == "key" { &mut it.key } else { &mut it.value });
            let mut parts: Vec<_> =
                (1..).zip(parts).filter_map(|it| Some((it.0, it.1.as_mut()?))).collect();
            let mut rest = &mut parts[..];
            while !rest.is_empty() {
                let (mut json, mut bytes) = (Vec::new(), 0);
                for (number, part) in rest.iter() {
                    let text =
                        str::from_utf8(part).map_err(|_| refusal(*number, "it is not UTF-8"))?;
                    json.push(text.to_owned());
                    bytes += text.len() + size_of::<String>();
                    if bytes >= CALL_BYTES_MAX {
                        break;
                    }
                }
                let (some, later) = rest.split_at_mut(json.len());
                let call = EncodeJsonRequest { json, ..request.clone() };
                let encoded = gateway.clients().registry().encode_json(call).await?.into_inner();
                if let Some((number, _)) = some.get(encoded.data.len()) {
                    return Err(refusal(*number, &encoded.problem));
                }
                some.iter_mut().zip(encoded.data).for_each(|((_, part), data)| **part = data);
                // A version that is registered meanwhile must not change the body half way.
                (request.version, rest) = (encoded.version, later);
            }
        }
        Ok(())
    }
}
