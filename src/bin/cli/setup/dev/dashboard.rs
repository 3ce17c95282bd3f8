//! The address of a local cluster's dashboard.

use flurm_conf::Conf;
use flurm_host::inquiry::{self, Caller};
use flurm_rt_tokio::Tokio;
use flurm_wire::Message;
use flurm_wire::messages::{TokenRequest, TokenResponse};

use super::directory::Directory;
use super::error::DevError;

const LIFESPAN_HOURS: u32 = 8;

/// Prints an address that signs the caller in, or else the plain address and the reason.
pub(super) async fn announce(dir: &Directory, conf: &Conf, caller: &Caller) {
    let Some(controller) = conf.controllers.first() else { return };
    let address = format!("http://{}:{}/dashboard/", controller.addr, conf.slurmctld_ports.first);
    match token(dir, caller).await {
        Ok(token) => {
            eprintln!("Dashboard, signed in for {LIFESPAN_HOURS} hours: {address}#token={token}");
        }
        Err(cause) => eprintln!("Dashboard: {address} (no token: {cause}; try `scontrol token`)"),
    }
}

async fn token(dir: &Directory, caller: &Caller) -> Result<String, DevError> {
    let request = TokenRequest { lifespan: LIFESPAN_HOURS * 3_600, username: None };
    let request = Message::RequestAuthToken(request);
    match inquiry::ask(Tokio::new(), &dir.slurm_conf(), caller, &request)
        .await
        .map_err(DevError::Client)?
    {
        Message::ResponseAuthToken(TokenResponse { token: Some(token) }) => Ok(token),
        _ => Err(DevError::TokenRefused),
    }
}
