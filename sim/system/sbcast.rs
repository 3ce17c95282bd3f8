//! A simulated `sbcast`: sends a small file to the only node of a job.

use std::net::SocketAddr;

use flurm_rt::Env;
use flurm_wire::messages::SelectedStep;
use flurm_wire::records::FileBcast;
use flurm_wire::{Mem, Message, StepId};

use super::client::Response;
use super::slurm_client::{SlurmClient, error_of};
use super::srun::SLURMD_PORT;
use crate::world;

const BLOCKS: u32 = 2;
const CONTENT: &[u8] = b"a block";
/// Flag of the last block.
const LAST_BLOCK: u16 = 2;

impl<E: Env> SlurmClient<E> {
    /// Sends the blocks in turn, and gives up at the first that is not acknowledged.
    pub(super) async fn sbcast(&mut self, job: u32, path: &str) -> Response<()> {
        let step = SelectedStep { step_id: StepId::job(job), ..SelectedStep::default() };
        let answer = match self.ask(&Message::RequestJobSbcastCred(step)).await {
            Some(Message::ResponseJobSbcastCred(answer)) => answer,
            other => {
                return other
                    .as_ref()
                    .and_then(error_of)
                    .map_or(Response::Nothing, Response::Refused);
            }
        };
        let node = answer.node_list.unwrap_or_default();
        let ip = world::with(|w| w.machine_named(&node).map(|id| w.machine(id).ip));
        let addr = SocketAddr::new(ip.expect("the job has one node"), SLURMD_PORT);
        for block_no in 1..=BLOCKS {
            let block = FileBcast {
                block_no,
                flags: if block_no == BLOCKS { LAST_BLOCK } else { 0 },
                fname: Some(path.to_owned()),
                block_len: CONTENT.len() as u32,
                block: Mem(CONTENT.to_vec()),
                cred: answer.sbcast_cred.clone(),
                ..FileBcast::default()
            };
            let Some(bytes) = self.frame(&Message::RequestFileBcast(Box::new(block))).await else {
                return Response::Nothing;
            };
            match self.call_addr(addr, &bytes).await.as_ref().and_then(error_of) {
                Some(0) => {}
                error => return error.map_or(Response::Nothing, Response::Refused),
            }
        }
        Response::Answer(())
    }
}
