//! Accounting: sacct, sacctmgr and sreport, with the embedded store, flurmdbd and slurmdbd.

mod completion;
mod embedded;
mod external;
mod flurmdbd;
mod limits;
mod sacct;
mod sacctmgr;
mod sick_store;
mod sreport;
mod tools;
mod usage;
