//! A resource of which a job needs more than it can get, with the amounts.

use flurm_model::NodeName;

/// A kind of resource that a job can lack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resource {
    /// CPUs.
    Cpus,
    /// CPUs within the partition's `MaxCPUsPerNode`, which is given.
    PartitionCpus(u32),
    /// Memory, MB.
    Memory,
    /// A GRES, as `name` or `name:type`.
    Gres(String),
    /// Temporary disk space, MB.
    TmpDisk,
    /// Nodes.
    Nodes,
    /// The nodes of `--nodelist`.
    RequiredNodes,
    /// Nodes without jobs, for an exclusive job.
    IdleNodes,
    /// Nodes that user-exclusive allocation leaves to the job's user.
    UserNodes,
    /// Nodes that satisfy this constraint.
    Features(String),
    /// Nodes with the requested numbers of sockets, cores and threads.
    Geometry,
    /// Room for tasks: each resource suffices, but not on the same nodes.
    Tasks,
    /// The amounts suffice, but not in the required arrangement, which is named.
    Layout(&'static str),
}

/// Where the needed amount must be found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// On each of several nodes, or on one.
    PerNode {
        /// How many nodes must have it.
        nodes: u32,
        /// How many do.
        sufficient: u32,
    },
    /// On a node of `--nodelist`.
    RequiredNode,
    /// In total, on at most this many nodes if that is a restriction.
    Total(Option<u32>),
}

/// The resources that count as available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Supply {
    /// Unallocated resources of the available nodes.
    Free,
    /// All resources of the nodes that are in service and not reserved.
    Available,
    /// All resources of all nodes: the job cannot run in this configuration.
    Configured,
}

/// A resource of which a job needs more than it can get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shortage {
    /// The scarce resource.
    pub resource: Resource,
    /// The amount needed.
    pub needed: u64,
    /// The amount available; for a per-node amount, on the best node that has too little.
    pub available: u64,
    /// Where the amount is needed.
    pub extent: Extent,
    /// The node that has `available`, for a per-node amount.
    pub node: Option<NodeName>,
    /// Only nodes without jobs were counted, because the job is exclusive.
    pub idle_only: bool,
}

impl Shortage {
    pub(crate) fn total(resource: Resource, needed: u64, available: u64) -> Self {
        Self {
            resource,
            needed,
            available,
            extent: Extent::Total(None),
            node: None,
            idle_only: false,
        }
    }

    /// Describes the shortage in `place`, such as `partition main`. Without `names`, the text names
    /// only nodes that the job itself requires.
    pub fn describe(&self, place: &str, supply: Supply, names: bool) -> String {
        let (needed, available) = (self.needed, self.available);
        let state = match supply {
            Supply::Free => "free",
            Supply::Available => "available",
            Supply::Configured => "configured",
        };
        let nodes = |kind: &str| format!("needs {needed} {kind}{}", plural("node", needed));
        let has = match supply {
            Supply::Configured => format!("{place} has {available}"),
            Supply::Free | Supply::Available => format!("{place} has {available} available"),
        };
        match &self.resource {
            Resource::Nodes => format!("{}; {has}", nodes("")),
            Resource::RequiredNodes => format!("{} (--nodelist); {has}", nodes("specific ")),
            Resource::IdleNodes => {
                format!("{} for exclusive use; {place} has {available}", nodes("idle "))
            }
            Resource::UserNodes => format!(
                "{} that no other user occupies (user-exclusive allocation); {has}",
                nodes("")
            ),
            Resource::Features(wanted) => format!("{} with features {wanted}; {has}", nodes("")),
            Resource::Geometry => {
                format!("{} with the requested sockets, cores and threads; {has}", nodes(""))
            }
            Resource::Tasks => format!(
                "needs {needed} {}; the {state} resources in {place} fit {available}, because no \
                 more are on the same nodes",
                plural("task", needed)
            ),
            Resource::Layout(rule) => {
                format!("the {state} resources in {place} suffice, but do not satisfy {rule}")
            }
            Resource::PartitionCpus(most) => {
                let text = self.describe_amount(place, state, names);
                format!("{text}, within MaxCPUsPerNode={most}")
            }
            Resource::Cpus | Resource::Memory | Resource::Gres(_) | Resource::TmpDisk => {
                self.describe_amount(place, state, names)
            }
        }
    }

    fn describe_amount(&self, place: &str, state: &str, names: bool) -> String {
        let (count, available) = (self.needed, self.available);
        let (needed, available) = match &self.resource {
            Resource::Memory => (format!("{count} MB of memory"), format!("{available} MB")),
            Resource::TmpDisk => {
                (format!("{count} MB of temporary disk"), format!("{available} MB"))
            }
            Resource::Gres(name) => (format!("{count} gres/{name}"), available.to_string()),
            _ => (format!("{count} {}", plural("CPU", count)), available.to_string()),
        };
        let node = self.node.as_ref().map_or("", NodeName::as_str);
        let on = if names && !node.is_empty() { format!(" ({node})") } else { String::new() };
        let idle = if self.idle_only { " on idle nodes" } else { "" };
        let most = format!("the most {state}{idle} in {place} is {available}{on}");
        match self.extent {
            Extent::PerNode { nodes: 1, .. } => format!("needs {needed} on one node; {most}"),
            Extent::PerNode { nodes, sufficient: 0 } => {
                format!("needs {needed} on each of {nodes} nodes; {most}")
            }
            Extent::PerNode { nodes, sufficient } => format!(
                "needs {needed} on each of {nodes} nodes; that is {state} on {sufficient} in \
                 {place}, and the next has {available}{on}"
            ),
            Extent::RequiredNode => {
                format!("needs {needed} on node {node}, which has {available} {state}")
            }
            Extent::Total(Some(1)) => format!("needs {needed} on one node; {most}"),
            Extent::Total(Some(nodes)) => {
                format!("needs {needed} on at most {nodes} nodes; {most}")
            }
            Extent::Total(None) => {
                format!("needs {needed}; the total {state}{idle} in {place} is {available}")
            }
        }
    }
}

fn plural(word: &str, count: u64) -> String {
    format!("{word}{}", if count == 1 { "" } else { "s" })
}

/// Joins the descriptions of `shortages`, without the names of nodes.
pub(crate) fn summary(shortages: &[Shortage], place: &str, supply: Supply) -> String {
    let texts: Vec<String> =
        shortages.iter().map(|one| one.describe(place, supply, false)).collect();
    texts.join("; ")
}
