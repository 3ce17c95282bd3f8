//! The outbox records of formats up to 27, which have two forms for a job and for a step's start.

use std::sync::Arc;

use flurm_base::{Time, codec};
use flurm_conf::associations::{Associations, Rights};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::FORMAT_PLAIN;
use crate::*;

#[derive(Deserialize)]
enum Stored {
    Registered(Time, Vec<String>),
    Resources(Time, Vec<NodeName>, TresCounts),
    Node(Box<NodeRecord>),
    Reservation(Box<ReservationRecord>),
    Job(Box<JobRecord>),
    Script(Digests, Arc<Batch>),
    Suspension(JobKey, Time, bool),
    Resized(JobKey, Time, Time),
    StepStart(Box<StepStart>),
    StepEnd(Box<StepEnd>),
    Import(Time, Option<Box<(Associations, Rights)>>),
    Write(#[serde(with = "codec::bytes")] Vec<u8>),
    DetailedJob(Box<JobRecord>, JobDetails),
    StepStartWithFrequency(Box<StepStart>, [Option<u32>; 3]),
}

impl Serialize for Record {
    /// A variant is stored as its position in [`Stored`], followed by its fields.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            _ if !codec::writes_before(FORMAT_PLAIN) => Self::serialize(self, serializer),
            Self::Job(job, None) => (4_u32, job).serialize(serializer),
            Self::Job(job, Some(details)) => (12_u32, job, details).serialize(serializer),
            Self::StepStart(step, [None, None, None]) => (8_u32, step).serialize(serializer),
            Self::StepStart(step, frequency) => (13_u32, step, frequency).serialize(serializer),
            _ => Self::serialize(self, serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Record {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if !codec::reads_before(FORMAT_PLAIN) {
            return Self::deserialize(deserializer);
        }
        Ok(match Stored::deserialize(deserializer)? {
            Stored::Registered(at, tres) => Self::Registered { at, tres },
            Stored::Resources(at, nodes, tres) => Self::Resources { at, nodes, tres },
            Stored::Node(node) => Self::Node(node),
            Stored::Reservation(reservation) => Self::Reservation(reservation),
            Stored::Job(job) => Self::Job(job, None),
            Stored::Script(digests, batch) => Self::Script { digests, batch },
            Stored::Suspension(key, at, suspended) => Self::Suspension { key, at, suspended },
            Stored::Resized(key, start, end) => Self::Resized { key, start, end },
            Stored::StepStart(step) => Self::StepStart(step, [None; 3]),
            Stored::StepEnd(step) => Self::StepEnd(step),
            Stored::Import(at, file) => Self::Import(at, file),
            Stored::Write(bytes) => Self::Write(bytes),
            Stored::DetailedJob(job, details) => Self::Job(job, Some(details)),
            Stored::StepStartWithFrequency(step, frequency) => Self::StepStart(step, frequency),
        })
    }
}
