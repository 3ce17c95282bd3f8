//! Copies transactions, events and reservations.

use flurm_base::slurm::node_state;
use flurm_dbd::history::copy::{self, Subject, TIME_MAX, Walk};
use flurm_rt::Env;
use flurm_wire::dbd::{
    Event, EventCond, Instance, InstanceCond, ReservationCond, Transaction, TransactionCond,
};
use flurm_wire::{Errno, Release, UnixTime};

use super::Run;
use super::error::MigrationError;
use super::source::{QueryError, list};

/// Returns the records of a window; `None` if there were too many and the window has been narrowed.
pub(super) fn fitting<T>(
    walk: &mut Walk,
    reply: Result<T, QueryError>,
) -> Result<Option<T>, MigrationError> {
    match reply {
        Err(error) if error.errno() == Some(Errno::ESLURM_RESULT_TOO_LARGE) && walk.narrow() => {
            Ok(None)
        }
        other => Ok(Some(other?)),
    }
}

impl<E: Env> Run<'_, E> {
    pub(super) async fn copy_transactions(&mut self) -> Result<(), MigrationError> {
        const SUBJECT: Subject = Subject::Transactions;
        let earlier = self.checkpoint("", SUBJECT).await?;
        let (mut walk, mut count) = (Walk::new(self.began, self.began, earlier), 0);
        while let Some(window) = walk.window() {
            let Some(found) = fitting(&mut walk, self.transactions(window).await)? else {
                continue;
            };
            let checkpoint = walk.advance(found.len());
            count += found.len();
            self.write("", move |tx, _| {
                copy::put_transactions(tx, found)?;
                checkpoint.map_or(Ok(()), |it| it.save(tx, "", SUBJECT))
            })
            .await?;
        }
        self.progress("", SUBJECT.name(), count, 100);
        Ok(())
    }

    async fn transactions(&mut self, window: (i64, i64)) -> Result<Vec<Transaction>, QueryError> {
        let cond = |with_assoc_info| TransactionCond {
            time_start: UnixTime(window.0),
            time_end: UnixTime(window.1),
            with_assoc_info,
            ..TransactionCond::default()
        };
        self.source.refresh().await?;
        match list!(self.source, DbdGetTxn(cond(1)) => DbdGotTxn).await {
            // slurmdbd cannot look up the associations of a cluster whose tables it has dropped.
            Err(QueryError::Refused { .. }) => {
                list!(self.source, DbdGetTxn(cond(0)) => DbdGotTxn).await
            }
            other => other,
        }
    }

    pub(super) async fn copy_events(
        &mut self,
        cluster: &str,
        active: i64,
    ) -> Result<(), MigrationError> {
        const SUBJECT: Subject = Subject::Events;
        let earlier = self.checkpoint(cluster, SUBJECT).await?;
        let (mut walk, mut count, mut outages) = (Walk::new(self.began, active, earlier), 0, 0);
        while let Some(window) = walk.window() {
            let reply = self.events(cluster, window).await;
            let Some((mut events, instances)) = fitting(&mut walk, reply)? else { continue };
            let (listed, checkpoint) = (events.len(), walk.advance(events.len()));
            events.retain(copy::is_copied);
            (count, outages) = (count + events.len(), outages + listed - events.len());
            if listed != 0 || walk.window().is_none() {
                self.write(cluster, move |tx, cluster| {
                    copy::put_events(tx, cluster, events, instances)?;
                    checkpoint.map_or(Ok(()), |it| it.save(tx, cluster, SUBJECT))
                })
                .await?;
                self.progress(cluster, SUBJECT.name(), count, walk.percent());
            }
        }
        if outages != 0 {
            self.omissions.push(format!(
                "{outages} events of cluster {cluster} for outages of slurmctld \
                 (TrackSlurmctldDown); their down time remains in the usage"
            ));
        }
        Ok(())
    }

    /// Returns the events that ended in a window, and in the first window those that have not.
    async fn events(
        &mut self,
        cluster: &str,
        (from, until): (i64, i64),
    ) -> Result<(Vec<Event>, Vec<Instance>), QueryError> {
        // A start of 0 would select the default window.
        let (start, end) = (UnixTime(from.max(1)), UnixTime(until));
        let cluster_list = || Some(vec![cluster.to_owned()]);
        let cond = EventCond {
            cluster_list: cluster_list(),
            period_start: start,
            period_end: end,
            ..EventCond::default()
        };
        self.source.refresh().await?;
        let mut events = list!(self.source, DbdGetEvents(cond) => DbdGotEvents).await?;
        events.retain(|it| until == TIME_MAX || (start.0..until).contains(&it.period_end.0));
        let has_instance = |it: &Event| it.state & node_state::POWERED_DOWN != 0;
        if self.source.release() < Release::V23_11 || !events.iter().any(has_instance) {
            return Ok((events, Vec::new()));
        }
        let cond = InstanceCond {
            cluster_list: cluster_list(),
            time_start: start,
            time_end: end,
            ..InstanceCond::default()
        };
        Ok((events, list!(self.source, DbdGetInstances(cond) => DbdGotInstances).await?))
    }

    /// Also hands the rollups over, since the unused time of reservations depends on where they end.
    pub(super) async fn copy_reservations(
        &mut self,
        cluster: &str,
        rolled_until: Option<i64>,
    ) -> Result<(), MigrationError> {
        let cluster_list = Some(vec![cluster.to_owned()]);
        let cond = ReservationCond { cluster_list, ..ReservationCond::default() };
        let found = list!(self.source, DbdGetResvs(cond) => DbdGotResvs).await?;
        let (name, zone, now, count) =
            (cluster.to_owned(), self.zone.clone(), self.began, found.len());
        self.write_catalog(move |catalog, tx| {
            copy::hand_over_rollups(tx, &zone, &name, rolled_until, now)?;
            copy::put_reservations(catalog, tx, &zone, &name, found)
        })
        .await?;
        self.progress(cluster, "reservations", count, 100);
        Ok(())
    }
}
