//! The test environment in real time, over loopback TCP.

pub(crate) use flurm_rt_tokio::Network as TestNet;

pub(crate) type World = crate::world::TestEnv<openraft_rt_tokio::TokioRuntime, TestNet>;
