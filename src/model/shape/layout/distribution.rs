//! The value of `--distribution`.

const BASE: u32 = 0xffff;
const UNKNOWN: u32 = 0x2000;
const NODES: u32 = 0xf00f;
const SOCKETS: u32 = 0xf0f0;
const CYCLIC: u32 = 1;
const BLOCK: u32 = 2;
const ARBITRARY: u32 = 3;
const PLANE: u32 = 4;
const NO_PACK: u32 = 0x40_0000;
const PACK: u32 = 0x80_0000;

/// `--distribution` in Slurm's encoding (slurm.h, `task_dist_states_t`): a hexadecimal digit each
/// for nodes, sockets and cores, and flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Distribution(u32);

/// How ranks are distributed over nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeOrder {
    Block,
    Cyclic,
    Plane,
    Arbitrary,
}

impl Distribution {
    /// `--distribution=block`.
    pub const BLOCK: Self = Self(BLOCK);
    /// `--distribution=cyclic`.
    pub const CYCLIC: Self = Self(CYCLIC);

    /// Wraps the value of a message.
    pub const fn from_bits(bits: u32) -> Self {
        Self(bits)
    }

    /// The value for a message.
    pub const fn bits(self) -> u32 {
        self.0
    }

    /// Replaces an unspecified distribution with block, and keeps the flags.
    #[must_use]
    pub const fn or_block(self) -> Self {
        if self.0 & BASE == UNKNOWN { Self(self.0 & !BASE | BLOCK) } else { self }
    }

    /// Whether it names a method. A method for cores needs one for sockets.
    pub const fn is_valid(self) -> bool {
        let (nodes, sockets, cores) = (self.0 & NODES, (self.0 >> 4) & 0xf, (self.0 >> 8) & 0xf);
        matches!((nodes, sockets, cores), (CYCLIC..=PLANE, 0, 0) | (CYCLIC | BLOCK, 1..=3, 0..=3))
    }

    /// Whether a host list gives the node of each rank.
    pub const fn is_arbitrary(self) -> bool {
        self.0 & BASE == ARBITRARY
    }

    /// Whether the method for sockets is `block`.
    pub const fn fills_sockets(self) -> bool {
        self.0 & SOCKETS == 0x20
    }

    /// Whether tasks are dealt out in planes.
    pub const fn is_plane(self) -> bool {
        self.0 & NODES == PLANE
    }

    /// Like [`Self::fills_sockets`], with the cluster's default where no method is named.
    pub const fn fills_sockets_or(self, by_default: bool) -> bool {
        match self.0 & SOCKETS & !NODES {
            0 => self.is_plane() || by_default,
            _ => self.fills_sockets(),
        }
    }

    /// Whether the method for sockets is `fcyclic`.
    pub const fn alternates_sockets(self) -> bool {
        self.0 & SOCKETS == 0x30
    }

    /// `Some(true)` for `Pack` and `Some(false)` for `NoPack`.
    pub const fn pack(self) -> Option<bool> {
        match (self.0 & PACK, self.0 & NO_PACK) {
            (0, 0) => None,
            (pack, _) => Some(pack != 0),
        }
    }

    pub(crate) const fn nodes(self) -> NodeOrder {
        match self.0 & BASE {
            ARBITRARY => NodeOrder::Arbitrary,
            PLANE => NodeOrder::Plane,
            _ if self.0 & NODES == CYCLIC => NodeOrder::Cyclic,
            _ => NodeOrder::Block,
        }
    }
}
