//! The stored forms of an error number, which the releases up to 0.4.0 have fixed.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::slurm::Errno;

/// These are stored as their position. Frozen.
#[rustfmt::skip]
const LISTED: [u32; 91] = [
    2000, 2001, 2002, 2004, 2005, 2006, 2007, 2011, 2014, 2015, 2017, 2018, 2020, 2021, 2024, 2025,
    2028, 2029, 2036, 2037, 2039, 2042, 2044, 2051, 2054, 2068, 2069, 2070, 2073, 2075, 2084, 2085,
    2086, 2123, 2124, 2009, 2101, 2180, 2081, 2038, 2071, 2016, 2059, 2060, 2023, 2076, 2110, 2031,
    2133, 2010, 2087, 2048, 2052, 2053, 2055, 2058, 2080, 2082, 2045, 2066, 2050, 2072, 2107, 2108,
    2099, 2114, 2178, 2092, 2128, 2129, 2096, 2098, 3, 11, 2089, 2120, 2061, 2057, 7102, 7103, 7104,
    7105, 7106, 2105, u32::MAX, 2134, 2132, 2115, 2119, 2186, 2003,
];
const NAMES: &str = "\
    InvalidPartitionName DefaultPartitionNotSet AccessDenied RequestedNodesNotInPartition \
    TooManyRequestedCpus InvalidNodeCount MaxJobCount DuplicateJobId \
    RequestedNodeConfigUnavailable RequestedPartConfigUnavailable InvalidJobId InvalidNodeName \
    TransitionStateNoUpdate AlreadyDone JobPending BadTaskCount InvalidNodeState \
    InvalidFeature NotSupported Disabled BatchOnly JobHeld InvalidTaskMemory InvalidTimeLimit \
    InvalidTimeValue NodeNotAvail InvalidCpuCount PartitionNotAvail JobNotPending \
    PartitionInUse JobFinished JobNotRunning JobNotPendingNorRunning InvalidNice \
    InvalidTimeMinLimit JobScriptMissing PartitionDown InvalidNodeStateTransition InvalidArray \
    Dependency CircularDependency NodesBusy PortsBusy PortsInvalid BadDist StepLimit \
    DuplicateStepId ActiveFeatureNotSubset InvalidPrefer UserIdMissing JobNotSuspended \
    InvalidLicenses ReservationAccess ReservationInvalid ReservationBusy ReservationOverlap \
    ReservationEmpty ReservationNameDup InvalidAccount InvalidQos AccountingPolicy InvalidGres \
    NotHetJobLeader NotWholeHetJob InvalidMcsLabel BatchConstraint \
    RequestedTopoConfigUnavailable BurstBufferPermission ReservationNoSkip \
    ReservationUserGroup CannotModifyCronJob CannotCancelCronJob NoSuchTrigger TryAgain \
    TriggerDup RebootInProgress PrologRunning InvalidWcKey InvalidClusterFeature \
    JobNotFederated InvalidClusterName FederationLock NoValidClusters SubmissionsDisabled \
    Unspecified InsufficientGres BadThreadPerCore InvalidTres InvalidGresType ExternOnly \
    MissingPartitionGroup";
/// Any other number has this added. Formats up to 27 have none.
const UNLISTED: u32 = 1 << 16;

impl Errno {
    /// The name with which a declined federated job stores this error.
    pub fn stored_name(self) -> String {
        let listed = LISTED.into_iter().zip(NAMES.split(' ')).find(|(number, _)| *number == self.0);
        listed.map_or_else(|| self.to_string(), |(_, name)| name.to_owned())
    }
}

impl Serialize for Errno {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let listed = (0..).zip(LISTED).find(|(_, number)| *number == self.0);
        serializer.serialize_u32(listed.map_or(self.0.saturating_add(UNLISTED), |(at, _)| at))
    }
}

impl<'de> Deserialize<'de> for Errno {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let stored = u32::deserialize(deserializer)?;
        let number = stored.checked_sub(UNLISTED).or_else(|| LISTED.get(stored as usize).copied());
        number.map(Self).ok_or_else(|| de::Error::custom("unknown error number"))
    }
}

#[test]
fn every_error_number_is_read_as_it_was_stored() {
    use crate::codec::{decode, encode};
    for errno in Errno::ALL.iter().map(|(number, _)| *number).chain(LISTED).map(Errno) {
        assert_eq!(decode::<Errno>(&encode(&errno)).unwrap(), errno);
    }
    assert_eq!(encode(&Errno::ESLURM_ACCESS_DENIED), encode(&2_u32));
    assert_eq!(Errno(2003).stored_name(), "MissingPartitionGroup");
}
