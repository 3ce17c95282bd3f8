//! sacctmgr
