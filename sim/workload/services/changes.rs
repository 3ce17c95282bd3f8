//! Commands whose repetition shows, in a listing or as a refusal.

use flurm_wire::messages::ReservationInfoRequest;
use flurm_wire::records::{ReservationName, UpdateNode, UpdateReservation};
use flurm_wire::{Message, UnixTime};
use serde::Deserialize;

use super::{Client, Script, is_healed};
use crate::system::error_of;
use crate::workload::{CHANGE_ANSWERED, CHANGE_COUNTED};
use crate::world::MILLI;
use crate::world::history::Effect;

/// `RESERVE_FLAG_IGN_JOBS`, `RESERVE_FLAG_OVERLAP` and `RESERVE_FLAG_DUR_PLUS` (slurm.h).
const IGNORE_JOBS: u64 = 1 << 6;
const OVERLAP: u64 = 1 << 14;
const LONGER: u64 = 1 << 27;
/// The first duration of a reservation.
const MINUTES: u32 = 600;

/// Until the faults end, creates, lengthens and deletes reservations of `n1`, and creates and deletes
/// three nodes at a time. Each round has its own objects, and ends at a command without a reply.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct CountChanges {}

impl Script for CountChanges {
    const UID: u32 = 0;

    async fn run(&self, client: &mut Client) -> Result<(), String> {
        for round in (0u32..).take_while(|_| !is_healed()) {
            let name = format!("c{}r{round}x", client.ctx.client);
            change_reservation(client, &name).await;
            change_nodes(client, &name).await;
        }
        Ok(())
    }
}

/// Runs a command; `None` unless it succeeds.
async fn command(client: &mut Client, who: String, message: Message) -> Option<()> {
    let pause = client.ctx.rng.range(10 * MILLI..=400 * MILLI);
    client.ctx.api.nap(pause).await;
    let value = error_of(&client.session.command(&message).await?).unwrap_or(0).into();
    client.ctx.tell(Effect::Observed { who, what: CHANGE_ANSWERED.into(), value });
    (value == 0).then_some(())
}

fn count(client: &mut Client, who: String, value: u64) {
    client.ctx.tell(Effect::Observed { who, what: CHANGE_COUNTED.into(), value });
}

/// The duration of a reservation; `None` if it does not exist.
async fn minutes(client: &mut Client, name: &str) -> Option<u64> {
    let query =
        Message::RequestReservationInfo(ReservationInfoRequest { last_update: UnixTime(0) });
    loop {
        if let Message::ResponseReservationInfo(all) = client.session.request(&query).await {
            let found = all.reservations.iter().find(|it| it.name.as_deref() == Some(name))?;
            return Some(found.end_time.0.abs_diff(found.start_time.0) / 60);
        }
        client.pause().await;
    }
}

async fn change_reservation(client: &mut Client, name: &str) -> Option<()> {
    let named = UpdateReservation { name: Some(name.into()), ..UpdateReservation::default() };
    let new = UpdateReservation {
        node_list: Some("n1".into()),
        users: Some("root".into()),
        duration: MINUTES,
        flags: IGNORE_JOBS | OVERLAP,
        ..named.clone()
    };
    command(client, format!("create {name}"), Message::RequestCreateReservation(new.into()))
        .await?;
    let longer = Box::new(UpdateReservation { duration: 1, flags: LONGER, ..named });
    // Two identical commands must both apply.
    for before in MINUTES..MINUTES + 2 {
        let who = format!("lengthen {name} from {before}");
        let done =
            command(client, who.clone(), Message::RequestUpdateReservation(longer.clone())).await;
        let added = minutes(client, name).await.unwrap_or(0).saturating_sub(before.into());
        count(client, who, added);
        done?;
    }
    let (who, delete) = (format!("delete {name}"), ReservationName { name: Some(name.into()) });
    command(client, who.clone(), Message::RequestDeleteReservation(delete)).await?;
    let is_gone = minutes(client, name).await.is_none();
    count(client, who, is_gone.into());
    Some(())
}

/// The deletion is a request of three commands.
async fn change_nodes(client: &mut Client, prefix: &str) -> Option<()> {
    let names = format!("{prefix}[1-3]");
    let extra = Some(format!("NodeName={names} CPUs=1 State=CLOUD"));
    let new = UpdateNode { extra, ..UpdateNode::default() };
    command(client, format!("create {names}"), Message::RequestCreateNode(new.into())).await?;
    let who = format!("delete {names}");
    let delete = UpdateNode { node_names: Some(names), ..UpdateNode::default() };
    command(client, who.clone(), Message::RequestDeleteNode(delete.into())).await?;
    for number in 1..=3 {
        let is_gone = client.node_state(&format!("{prefix}{number}")).await.is_none();
        count(client, who.clone(), is_gone.into());
    }
    Some(())
}
