//! The restrictions of a partition.

use flurm_wire::Message;

use super::{Start, text};
use crate::reference::user_name;
use crate::site::MEMBER;

impl Start<'_, '_> {
    pub(super) fn has_changed_partitions(&self) -> bool {
        self.follows(|it| {
            matches!(
                it,
                Message::RequestCreatePartition(_)
                    | Message::RequestUpdatePartition(_)
                    | Message::RequestDeletePartition(_)
            )
        })
    }

    pub(super) fn check_partition(&self) -> Result<(), String> {
        let (site, desc, status) = (self.model.site, self.desc, self.change.after);
        let (name, nodes) = (&status.partition, status.nodes());
        let Some(partition) = site.partition(name).filter(|_| !self.has_changed_partitions())
        else {
            return Ok(());
        };
        let (options, requested) = (&partition.options, text(&desc.partition));
        let is_alternate = site.partitions.iter().any(|it| it.options.text("Alternate") == name);
        if self.keeps("partition") && !requested.is_empty() && !is_alternate {
            ensure!(
                requested.split(',').any(|it| it == name),
                "it runs in {name}, not {requested}"
            );
        }
        let is_inside = nodes.iter().all(|it| partition.nodes.contains(it));
        ensure!(is_inside || partition.nodes.is_empty(), "it has a node outside {name}");
        ensure!(!["DOWN", "INACTIVE"].contains(&options.text("State")), "{name} is not up");
        let bounds = options.number("MinNodes").unwrap_or(0)
            ..=options.number("MaxNodes").unwrap_or(u64::MAX);
        ensure!(
            bounds.contains(&(nodes.len() as u64)),
            "{name} does not allow {} nodes",
            nodes.len()
        );
        let most = options.number("MaxCPUsPerNode").unwrap_or(u64::MAX);
        let is_by_cpu = site.options.text("SelectTypeParameters").starts_with("CR_CPU");
        let is_within = status.shares.iter().all(|it| it.cpus <= most);
        ensure!(is_within || !is_by_cpu || desc.shared == 0, "it exceeds MaxCPUsPerNode of {name}");
        let (groups, user) = (options.text("AllowGroups"), user_name(desc.user_id));
        let is_member = groups.is_empty()
            || desc.user_id == 0
            || options.has("AllowGroups", user)
            || desc.user_id == MEMBER.0 && options.has("AllowGroups", MEMBER.1);
        ensure!(
            is_member || desc.group_id != desc.user_id,
            "{name} does not allow the group of {user}"
        );
        Ok(())
    }
}
