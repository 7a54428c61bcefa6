//! The routes `config` and `mode`.

use serde_json::{Map, Value, json};
use thalweg_proto::registry::v1 as proto;
use thalweg_registry_core::{Level, Mode};

use super::Refused;
use super::routes::{Answer, Routes};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Setting {
    /// The compatibility level, and `normalize`.
    Config,
    Mode,
}

impl Routes {
    pub(super) async fn setting(&mut self, setting: Setting, subject: &str) -> Answer {
        let falls_back = self.input.flag("defaultToGlobal") || subject.is_empty();
        let found = self.describe(subject, false).await?;
        let (own, effective) = (found.own.unwrap_or_default(), found.effective.unwrap_or_default());
        setting.json(if falls_back { effective } else { own }).ok_or_else(|| {
            let (code, noun) = match setting {
                Setting::Config => (40408, "compatibility level"),
                Setting::Mode => (40409, "mode"),
            };
            Refused::new(code, format!("Subject '{subject}' has no {noun} of its own"))
        })
    }

    /// A null unsets. The response repeats what was set.
    pub(super) async fn set(&mut self, setting: Setting, subject: &str) -> Answer {
        let (input, mut request) = (&mut self.input, proto::AlterSettingsRequest::default());
        let (name, code) = match setting {
            Setting::Config => ("compatibility", 42203),
            Setting::Mode => ("mode", 42204),
        };
        let mut value = input.nullable::<String>(name)?;
        let mut json = Map::new();
        if setting == Setting::Config {
            // Some clients send what a GET has returned.
            if !matches!(value, Some(Some(_))) {
                value = input.member("compatibilityLevel")?.map(Some).or(value);
            }
            let normalize = input.nullable::<bool>("normalize")?;
            json.extend(normalize.flatten().map(|it| ("normalize".to_owned(), it.into())));
            request.normalize = normalize.map(|it| it.map(|it| it.to_string()).unwrap_or_default());
        }
        let is_idle = value.is_none() && request.normalize.is_none();
        if is_idle && setting == Setting::Config && input.has_member_without_effect() {
            // The caller still needs permission to see the config.
            self.describe(subject, false).await?;
            return Ok(json.into());
        }
        if is_idle || value == Some(Some(String::new())) {
            return Err(Refused::new(code, format!("Invalid {name}: it is missing")));
        }
        json.extend(value.iter().flatten().map(|it| (name.to_owned(), it.to_uppercase().into())));
        match setting {
            Setting::Config => request.level = value.map(Option::unwrap_or_default),
            Setting::Mode => {
                (request.mode, request.force) =
                    (value.map(Option::unwrap_or_default), input.flag("force"));
            }
        }
        self.alter(subject, request).await?;
        Ok(json.into())
    }

    /// It returns what was set.
    pub(super) async fn unset(&mut self, setting: Setting, subject: &str) -> Answer {
        let mut request = proto::AlterSettingsRequest::default();
        match setting {
            Setting::Config => {
                (request.level, request.normalize) = (Some(String::new()), Some(String::new()))
            }
            Setting::Mode => request.mode = Some(String::new()),
        }
        if setting == Setting::Mode && self.input.flag("recursive") && subject.is_empty() {
            let all = self.describe("", true).await?.all.into_iter();
            for it in all.filter(|it| !it.subject.is_empty() && !it.mode.is_empty()) {
                self.alter(&it.subject, request.clone()).await?;
            }
        }
        let mut previous = self.alter(subject, request).await?;
        if subject.is_empty() && previous.level.is_empty() {
            previous.level = Level::default().to_string();
        }
        if subject.is_empty() && previous.mode.is_empty() {
            previous.mode = Mode::default().to_string();
        }
        setting
            .json(previous)
            .ok_or_else(|| Refused::new(40401, format!("Subject '{subject}' not found.")))
    }

    async fn describe(
        &mut self,
        subject: &str,
        with_all: bool,
    ) -> Result<proto::DescribeSettingsResponse, Refused> {
        let request = proto::DescribeSettingsRequest { subject: subject.to_owned(), with_all };
        Ok(self.registry.describe_settings(request).await?.into_inner())
    }

    /// It returns what was set before.
    async fn alter(
        &mut self,
        subject: &str,
        change: proto::AlterSettingsRequest,
    ) -> Result<proto::Settings, Refused> {
        let request = proto::AlterSettingsRequest { subject: subject.to_owned(), ..change };
        Ok(self.registry.alter_settings(request).await?.into_inner().previous.unwrap_or_default())
    }
}

impl Setting {
    /// `None` if nothing is set.
    fn json(
        self,
        proto::Settings { subject: _, level, mode, normalize }: proto::Settings,
    ) -> Option<Value> {
        let text = |text: String| (!text.is_empty()).then(|| json!(text));
        let members = match self {
            Self::Config => vec![
                ("compatibilityLevel", text(level)),
                ("normalize", normalize.parse().ok().map(Value::Bool)),
            ],
            Self::Mode => vec![("mode", text(mode))],
        };
        let set = members.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
        Some(Map::from_iter(set)).filter(|it| !it.is_empty()).map(Value::Object)
    }
}
