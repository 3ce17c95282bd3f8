//! Copies rolled-up usage.
//!
//! A cluster's own usage is small. It is compared in full, and the usage of associations and wckeys
//! is read for the periods in which it differs. That needs no checkpoint.

use std::collections::BTreeMap;

use flurm_base::calendar::DAY_S;
use flurm_dbd::history::copy::{Checkpoint, Resolution, Subject, UsageReplies};
use flurm_rt::Env;
use flurm_wire::dbd::{AssocCond, Cluster, ClusterAccounting, Usage, WcKeyCond, assoc_flags};
use flurm_wire::{DbdMessage, Release, UnixTime};

use super::Run;
use super::entities::{association_cond, wckey_cond};
use super::error::MigrationError;
use super::source::{QueryError, list};

/// A time in 2001, before any accounting.
const EARLIEST: i64 = 1_000_000_000;
/// How far slurmdbd's clock may be behind. It answers with hours if a window ends in its future.
const SKEW_S: i64 = 300;
/// The hours that are compared at once.
const PAGE_S: i64 = 31 * DAY_S;
/// The records that one window should hold.
const WINDOW_RECORDS: usize = 50_000;

/// A cluster's usage by the start of its periods.
type Periods = BTreeMap<i64, Vec<ClusterAccounting>>;

/// The time that a cluster's usage covers.
pub(super) struct Covered {
    /// Its start, or a recent time.
    pub(super) from: i64,
    /// The end of the last period, if there is one.
    pub(super) until: Option<i64>,
}

/// The counts of one cluster.
#[derive(Default)]
struct Tally {
    periods: usize,
    inconsistent: usize,
    percent: u8,
}

impl<E: Env> Run<'_, E> {
    pub(super) async fn copy_usage(&mut self, cluster: &str) -> Result<Covered, MigrationError> {
        let (zone, now, mut tally) = (self.zone.clone(), self.began, Tally::default());
        let mut covered = Covered { from: now - 2 * DAY_S, until: None };
        for resolution in [Resolution::DAY, Resolution::MONTH] {
            let all = self.periods(cluster, resolution, (EARLIEST, now - SKEW_S)).await?;
            covered.from = all.keys().copied().fold(covered.from, i64::min);
        }
        // `sacctmgr roll` can write hours ahead of time.
        for from in (covered.from..now + DAY_S).step_by(PAGE_S as usize) {
            tally.percent = ((from - covered.from) * 90 / (now + DAY_S - covered.from)) as u8;
            let hours = self.periods(cluster, Resolution::HOUR, (from, from + PAGE_S)).await?;
            let last = hours.keys().next_back();
            covered.until = covered.until.max(last.map(|it| Resolution::HOUR.end(&zone, *it)));
            self.copy_periods(cluster, Resolution::HOUR, hours, &mut tally).await?;
        }
        // These are read after the hours, so that none that the hours complete is missed.
        let limit = covered.until.unwrap_or(0).clamp(now - SKEW_S, now);
        for resolution in [Resolution::DAY, Resolution::MONTH] {
            let all = self.periods(cluster, resolution, (EARLIEST, limit)).await?;
            let last = all.keys().next_back();
            covered.until = covered.until.max(last.map(|it| resolution.end(&zone, *it)));
            self.copy_periods(cluster, resolution, all, &mut tally).await?;
        }
        self.progress(cluster, "usage periods", tally.periods, 100);
        if tally.inconsistent != 0 {
            self.omissions.push(format!(
                "{} sums of usage in cluster {cluster} that are less than those of their \
                 subaccounts; they are raised to match",
                tally.inconsistent
            ));
        }
        Ok(covered)
    }

    /// Returns the cluster's usage in the whole periods from the one of `window.0` on.
    async fn periods(
        &mut self,
        cluster: &str,
        resolution: Resolution,
        window: (i64, i64),
    ) -> Result<Periods, MigrationError> {
        let [from, until] = [window.0, window.1].map(|time| resolution.start(&self.zone, time));
        let request = Usage {
            rec: Cluster { name: Some(cluster.into()), ..Cluster::default() },
            start: UnixTime(resolution.query_start(&self.zone, from, until)),
            end: UnixTime(until),
        };
        self.source.refresh().await?;
        let request = DbdMessage::DbdGetClusterUsage(Box::new(request));
        let reply = self.source.call(request, |reply| match reply {
            DbdMessage::DbdGotClusterUsage(it) => Some(it.rec.accounting_list.unwrap_or_default()),
            _ => None,
        });
        let records = reply.await?;
        if resolution.is_misaligned(&records) {
            return Err(MigrationError::TimeZone);
        }
        let mut periods = Periods::new();
        for record in records.into_iter().filter(|it| it.period_start.0 >= from) {
            periods.entry(record.period_start.0).or_default().push(record);
        }
        Ok(periods)
    }

    async fn copy_periods(
        &mut self,
        cluster: &str,
        resolution: Resolution,
        listed: Periods,
        tally: &mut Tally,
    ) -> Result<(), MigrationError> {
        let name = cluster.to_owned();
        let compared =
            self.read(move |_, tx| Ok((resolution.differences(tx, &name, &listed)?, listed)));
        let (differences, mut listed) = compared.await?;
        listed.retain(|start, _| self.rescans || differences.contains_key(start));
        let revised = differences.iter().find(|(_, was_stored)| **was_stored).map(|it| *it.0);
        let revised = revised.filter(|_| resolution == Resolution::HOUR);
        let mut width = 1;
        while let Some(first) = listed.keys().next().copied() {
            let from = resolution.start(&self.zone, first);
            let limit = (0..width).fold(from, |time, _| resolution.end(&self.zone, time));
            let later = listed.split_off(&limit);
            let periods = std::mem::replace(&mut listed, later);
            let until = resolution.end(&self.zone, periods.keys().copied().fold(first, i64::max));
            let start = resolution.query_start(&self.zone, from, until);
            let mut replies = self.usage(cluster, UnixTime(start), UnixTime(until)).await?;
            width = match replies.records() {
                records if records > 2 * WINDOW_RECORDS => (width / 2).max(1),
                records if records < WINDOW_RECORDS / 2 => (width * 2).min(256),
                _ => width,
            };
            tally.periods += periods.len();
            replies.cluster = periods.into_values().flatten().collect();
            let written = self.write(cluster, move |tx, cluster| {
                // slurmdbd rolls an hour up again when a record for it arrives late.
                for subject in [Subject::Jobs, Subject::Events] {
                    revised
                        .map_or(Ok(()), |time| Checkpoint::rewind(tx, cluster, subject, time))?;
                }
                resolution.put(tx, cluster, &replies)
            });
            tally.inconsistent += written.await?;
            self.progress(cluster, "usage periods", tally.periods, tally.percent);
        }
        Ok(())
    }

    /// Reads the usage of all associations and wckeys, from the snapshot of the cluster's usage.
    async fn usage(
        &mut self,
        cluster: &str,
        usage_start: UnixTime,
        usage_end: UnixTime,
    ) -> Result<UsageReplies, QueryError> {
        let flags = assoc_flags::WITH_DELETED
            | assoc_flags::WITH_USAGE
            | assoc_flags::WITHOUT_PARENT_INFO
            | assoc_flags::WITHOUT_PARENT_LIMITS;
        let cond =
            |flags| Some(AssocCond { usage_start, usage_end, ..association_cond(cluster, flags) });
        let wckeys = WcKeyCond { usage_start, usage_end, with_usage: 1, ..wckey_cond(cluster, 1) };
        let mut replies = UsageReplies {
            associations: list!(self.source, DbdGetAssocs(cond(flags)) => DbdGotAssocs).await?,
            wckeys: list!(self.source, DbdGetWckeys(wckeys) => DbdGotWckeys).await?,
            ..UsageReplies::default()
        };
        if self.source.release() >= Release::V24_11 {
            let cond = cond(flags | assoc_flags::QOS_USAGE);
            replies.by_qos = list!(self.source, DbdGetAssocs(cond) => DbdGotAssocs).await?;
        }
        Ok(replies)
    }
}
