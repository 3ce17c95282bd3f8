//! Licenses, array throttles, and the limits of QOS and associations (Slurm's "Resource Limits").

use super::{Entry, Holder, Model, Request};
use crate::site::{Amount, Options};

/// A count of jobs, and their [`Amount`].
type Usage = [u64; 4];

/// The limits that two options set on a [`Usage`].
fn limits(options: &Options, jobs: &str, tres: &str) -> [Option<u64>; 4] {
    let [cpus, memory, gpus] = options.tres(tres).map(|most| most.map(|most| most as u64));
    [options.number(jobs), cpus, memory, gpus]
}

fn exceeds(usage: Usage, limits: [Option<u64>; 4]) -> bool {
    (0..4).any(|kind| limits[kind].is_some_and(|most| usage[kind] > most))
}

impl Model<'_> {
    pub(crate) fn enforces_limits(&self) -> bool {
        ["limits", "safe"].iter().any(|it| self.site.options.has("AccountingStorageEnforce", it))
    }

    /// Names a limit that `entry` would exceed beside `others`.
    pub(crate) fn exceeded_limit(
        &self,
        entry: &Entry<'_>,
        others: &[&Holder<'_>],
    ) -> Option<String> {
        let request = entry.request;
        for (name, count) in &request.licenses {
            let held = others.iter().flat_map(|other| &other.request.licenses);
            let used: u64 = held.filter(|(it, _)| it == name).map(|(_, count)| count).sum();
            if (used + count) as f64 > self.site.options.item("Licenses", name).unwrap_or(1.0) {
                return Some(format!("the licenses `{name}`"));
            }
        }
        let siblings = others.iter().filter(|it| it.status.submission == entry.status.submission);
        if request.throttle.is_some_and(|most| siblings.count() >= most) {
            return Some("its array's throttle".into());
        }
        let each = request.allocated_on(self.site.nodes.first()?);
        let own = each.map(|amount| amount * request.nodes as u64);
        self.enforces_limits().then(|| self.exceeded_policy(request, own, others))?
    }

    /// A limit of the QOS replaces the same limit of the associations. A `Grp` limit applies at each
    /// level of the hierarchy, and any other is inherited from the nearest level that sets it.
    fn exceeded_policy(
        &self,
        request: &Request,
        own: Amount,
        others: &[&Holder<'_>],
    ) -> Option<String> {
        let (accounts, uid) = (&self.evidence.accounts, request.desc.user_id);
        let usage = |counts: &dyn Fn(&Request) -> bool| {
            let counted = others.iter().filter(|other| counts(other.request));
            let amounts = counted.map(|other| other.status.allocated()).chain([own]);
            amounts.fold([0; 4], |sum, it| {
                [sum[0] + 1, sum[1] + it[0], sum[2] + it[1], sum[3] + it[2]]
            })
        };
        let unset = Options::default();
        let qos = accounts.qos.get(&request.qos).unwrap_or(&unset);
        let scopes: [(&str, &str, Usage); 4] = [
            ("GrpJobs", "GrpTRES", usage(&|it| it.qos == request.qos)),
            (
                "MaxJobsPerUser",
                "MaxTRESPerUser",
                usage(&|it| it.qos == request.qos && it.desc.user_id == uid),
            ),
            (
                "MaxJobsPerAccount",
                "MaxTRESPerAccount",
                usage(&|it| it.qos == request.qos && it.account == request.account),
            ),
            ("", "MaxTRESPerJob", usage(&|_| false)),
        ];
        for (jobs, tres, used) in scopes {
            if exceeds(used, limits(qos, jobs, tres)) {
                return Some(format!("{jobs} {tres} of QOS {}", request.qos));
            }
        }
        let unless = |own: [Option<u64>; 4], set: [Option<u64>; 4]| {
            [0, 1, 2, 3].map(|kind| own[kind].filter(|_| set[kind].is_none()))
        };
        let mut is_set = limits(qos, "MaxJobsPerUser", "MaxTRESPerJob");
        is_set[0] = is_set[0].or(qos.number("MaxJobsPerAccount"));
        let jobs = usage(&|it| it.desc.user_id == uid && it.account == request.account)[0];
        for level in accounts.chain(uid, &request.account) {
            let is_below = |it: &Request| {
                accounts.chain(it.desc.user_id, &it.account).any(|other| std::ptr::eq(other, level))
            };
            let group = |options| limits(options, "GrpJobs", "GrpTRES");
            let each = limits(&level.options, "MaxJobs", "MaxTRESPerJob");
            if exceeds(usage(&is_below), unless(group(&level.options), group(qos)))
                || exceeds([jobs, own[0], own[1], own[2]], unless(each, is_set))
            {
                return Some(format!("a limit of association {}", level.name));
            }
            is_set = [0, 1, 2, 3].map(|kind| is_set[kind].or(each[kind]));
        }
        None
    }
}
