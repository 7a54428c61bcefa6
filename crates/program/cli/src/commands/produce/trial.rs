//! A file is read once without sending anything, so that a mistake in its last line does not leave the topic half filled.

use thalweg_record::HEADER_BYTES;
use thalweg_types::CompressionType;

use super::TopicConfigs;
use super::arguments::Produce;
use super::encoder::Encoder;
use super::lines::{self, Input};
use super::outlet::{Line, Sink, Stopped};
use super::records::Records;
use super::warnings::Warnings;
use crate::client::Failure;
use crate::client::link::Link;
use crate::commands::config;

/// What the topic is known to refuse. The default knows nothing.
#[derive(Default)]
pub(super) struct Trial {
    partition_count: Option<usize>,
    batch_bytes_max: Option<usize>,
    needs_keys: bool,
}

impl Trial {
    pub(super) fn of_topic(
        link: &Link,
        arguments: &Produce,
        configs: Option<&TopicConfigs>,
    ) -> Self {
        let mut trial = Self { partition_count: Some(link.partition_count()), ..Self::default() };
        if let Some(configs) = configs {
            let limit = configs.get("max.message.bytes").and_then(|it| it.parse().ok());
            trial.batch_bytes_max =
                limit.filter(|_| arguments.compression == CompressionType::None);
            trial.needs_keys = config::is_compacted(configs);
        }
        trial
    }

    pub(super) fn run(
        mut self,
        arguments: &Produce,
        encoder: Option<&mut Encoder>,
    ) -> Result<(), Failure> {
        let input = Input::open(arguments.file.as_deref())?;
        let records =
            Records::new(arguments, self.partition_count, &mut self, encoder, Warnings::quiet());
        match tokio::task::block_in_place(|| lines::read_all(input, records)) {
            Err(Failure::Records(reason)) => {
                Err(Failure::Records(format!("{reason}; nothing was written")))
            }
            outcome => outcome.map_err(|failure| super::named(failure, arguments.file.as_deref())),
        }
    }
}

impl Sink for Trial {
    fn push(&mut self, line: &Line<'_>) -> Result<(), Stopped> {
        let bytes = line.content_bytes();
        let reason = match self.batch_bytes_max {
            Some(limit) if HEADER_BYTES + bytes > limit => format!(
                "a record of {bytes} bytes does not fit the topic's max.message.bytes of {limit}"
            ),
            _ if self.needs_keys && line.key.is_none() => {
                "the topic is compacted, so each record needs a key".to_owned()
            }
            _ => return Ok(()),
        };
        Err(Stopped::BadLine(reason))
    }

    fn flush(&mut self) -> Result<(), Stopped> {
        Ok(())
    }
}
