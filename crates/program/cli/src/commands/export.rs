//! `thalweg export`: writes the file that `thalweg apply` reads.

pub(crate) mod arguments;

use std::io::Write as _;

use crate::commands::apply::arguments::Section;
use thalweg_notation::hidden;

use crate::arguments::Kafka;
use crate::arguments::values::Bootstrap;
use crate::client::{Failure, Server};
use crate::commands::apply::{gateway, kafka, write};
use crate::commands::quota::arguments::DEFAULT;
use crate::pipes::Stdout;
use arguments::Export;

pub(crate) async fn run(bootstrap: &Bootstrap, arguments: Export) -> Result<(), Failure> {
    let Export { sections: only, kafka: Kafka { addresses, mechanism } } = arguments;
    let sections = only.chosen();
    let (mut manifest, mut left_out) = match &addresses {
        Some(addresses) => {
            kafka::manifest(bootstrap, addresses, mechanism.as_deref(), &sections).await?
        }
        None => gateway::manifest_with_gaps(&Server::at(bootstrap)?, &sections).await?,
    };
    for (section, what) in
        [(Section::Roles, "roles"), (Section::Compatibility, "compatibility levels")]
    {
        if addresses.is_some() && only.names(section) {
            left_out.push(format!("{what}: the Kafka protocol has none"));
        }
    }
    manifest.quotas.retain(|(entity, kind), _| {
        let is_ambiguous = entity.parts().iter().any(|(_, name)| name.as_deref() == Some(DEFAULT));
        if is_ambiguous {
            left_out.push(format!("{kind} of {entity}: in a file, {DEFAULT} is the default"));
        }
        !is_ambiguous
    });
    for reason in left_out {
        let reason = hidden::escaped(&reason, &[]);
        eprintln!("thalweg: left out: {reason}");
        writeln!(Stdout, "# Left out: {reason}")?;
    }
    Ok(Stdout.write_all(write::text(&manifest).as_bytes())?)
}
