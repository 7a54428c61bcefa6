//! `thalweg controller --force-quorum`: makes a stopped controller the whole quorum, and says what that costs.

use std::process::ExitCode;

use thalweg_controller::{Controller, Forcing};
use thalweg_notation::amounts::counted;
use thalweg_settings::{Layers, Loaded, Service};
use tokio::runtime;

use super::controller::voter_options;
use super::error::StartError;
use super::machine::Machine;
use super::process::{Error, load, say};
use super::{data_dir, nodes};

/// Without `has_consent`, it changes nothing and fails.
pub fn force_quorum(layers: Layers, has_consent: bool) -> ExitCode {
    run(layers, has_consent).map_or_else(|error| error.report(), |()| ExitCode::SUCCESS)
}

fn run(layers: Layers, has_consent: bool) -> Result<(), Error> {
    let Some(loaded) = load(Service::Controller, layers, false)? else { return Ok(()) };
    let runtime = runtime::Builder::new_multi_thread().enable_all().build()?;
    let forcing = runtime.block_on(force(&loaded, has_consent));
    runtime.shutdown_background();
    say(&describe(&forcing?))?;
    let own = loaded.settings.controller.node_id;
    if !has_consent {
        return Err(Error::Failed(format!(
            "nothing was changed; to make controller {own} the only voter, add --accept-data-loss"
        )));
    }
    Ok(say(&format!(
        "Controller {own} is now the only voter. Start it, and the others with their usual settings: \
         they become voters by themselves. Then run `thalweg doctor`."
    ))?)
}

async fn force(loaded: &Loaded, execute: bool) -> Result<Forcing, Error> {
    let (settings, service) = (&loaded.settings, Service::Controller);
    if !settings.controller.data_dir.join(data_dir::METADATA_DIR).is_dir() {
        let path = settings.controller.data_dir.display();
        return Err(Error::Failed(format!("{path} is not the data directory of a controller")));
    }
    let machine = Machine::new(settings, service)?;
    let metadata =
        data_dir::of_controller(&settings.controller.data_dir).map_err(StartError::from)?;
    let nodes = nodes::start(settings, service, Some(&metadata), &machine.registry);
    let options =
        voter_options(loaded, metadata, &machine, nodes.map_err(StartError::from)?.as_ref())?;
    let forced = Controller::force_quorum(options, execute).await;
    forced.map_err(|error| Error::Failed(error.to_string()))
}

fn describe(forcing: &Forcing) -> String {
    let lost = Vec::from_iter(forcing.lost.iter().map(u64::to_string)).join(", ");
    let brokers = match (forcing.brokers_ahead.len(), forcing.responding_broker_count) {
        (_, 0) => "No broker responds. If one has later metadata, `thalweg cluster recover` takes it back.".to_owned(),
        (0, count) => format!("Of {} that respond, none has later metadata.", counted(count, "broker")),
        (count, _) => format!(
            "Later metadata is on {}. The nodes that have it will exit: start them again, and run `thalweg cluster recover`.",
            counted(count, "broker")
        ),
    };
    format!(
        "These voters do not respond with their disks: {lost}.\n\
         A change of the metadata that only they have is lost, such as a new topic or a revoked right.\n{brokers}"
    )
}
