//! Protocol tests that need neither Slurm's programs nor a counting allocator.
//!
//! They share one executable, so that the codecs are instantiated and linked once.

mod byte_coverage;
mod captured;
mod captured_info;
mod captured_steps;
mod captures;
mod derive;
mod dissect;
mod forwarding;
mod fuzz;
mod layouts;
mod neighbours;
mod round_trip;
