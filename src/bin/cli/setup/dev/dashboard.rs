//! The address of a local cluster's dashboard.

use flurm_base::BoxError;
use flurm_host::Caller;
use flurm_host::admin::Client;
use flurm_rt_tokio::Tokio;

use super::directory::Directory;
use crate::cli::dashboard::link;

/// Prints a link that signs the caller in, or else the reason that there is none.
pub(super) async fn announce(dir: &Directory, caller: &Caller) {
    let link = async {
        let client = Client::new(Tokio::new(), &dir.slurm_conf(), caller.clone()).await?;
        Ok::<_, BoxError>(link(&client).await?)
    };
    match link.await {
        Ok((link, _)) => {
            eprintln!("Dashboard (works once; `flurm dashboard` prints another): {link}")
        }
        Err(cause) => eprintln!("Dashboard: {cause}"),
    }
}
