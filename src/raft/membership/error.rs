//! Refusals of a membership change.

/// The wanted membership is unsafe or cannot be reached.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    #[error("no controllers would be left")]
    Empty,
    #[error("Id {id} belongs to {owner}: give {name} its own Id in flurm.conf")]
    IdTaken { id: u64, owner: String, name: String },
    #[error("{name} is the controller with Id {old}, not {new}: correct its Id in flurm.conf")]
    IdChanged { name: String, old: u64, new: u64 },
    #[error("{voters} would have no majority: no connection to {silent}")]
    NoMajority { voters: String, silent: String },
}
