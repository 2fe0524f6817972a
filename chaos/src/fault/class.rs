//! The kinds of faults, with their valid targets and prerequisites.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::facility::Facility;

/// The kinds, by the names that scenarios and reports use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Class {
    /// SIGKILL, and a restart.
    Kill,
    /// SIGSTOP, and SIGCONT.
    Pause,
    /// A region is partitioned from all other nodes and from all clients.
    RegionLoss,
    /// A node can send to its peers, but not receive.
    OneWayCut,
    /// A partition whose sides both reach one node.
    Bridge,
    /// A node's links go down and up repeatedly.
    Flapping,
    /// A node's links get more delay and less bandwidth.
    SlowLink,
    /// The links of a node lose packets.
    Loss,
    /// Links are cut one by one, and healed in another order.
    Swizzle,
    /// SIGTERM, and a restart.
    Stop,
    /// Stops and restarts each node in turn.
    RollingRestart,
    /// A rolling restart into the build under test.
    Upgrade,
    /// A rolling restart into the previous build.
    Downgrade,
    /// The node dies and loses unsynced writes.
    PowerLoss,
    FullDisk,
    /// A node gets a small share of a processor.
    CpuSqueeze,
    /// A node gets no more memory, until the kernel kills it for that.
    MemorySqueeze,
    /// A node runs out of file descriptors.
    Descriptors,
    /// A flood of requests with unknown keys.
    ClientFlood,
    /// Wall clocks jump by about a year, in both directions.
    ClockJump,
    SlowSync,
    FailedSync,
    /// Bits flip in the newest snapshot and the counters of a stopped node.
    FlippedBytes,
    /// Documents that are expensive to parse or to render.
    BadDocument,
    ExpiredCertificates,
    /// A release that goes region by region.
    Rollout,
    /// A region loses the other nodes, and keeps its clients.
    RegionIsolation,
    /// A follower and the leader lose each other, and keep all other nodes.
    BrokenLink,
    /// An isolated region misses megabytes of changes, and returns over a slow link.
    Backlog,
    /// No node reaches another, and all keep their clients.
    MajorityLoss,
    /// The operator has no route to a node.
    OperatorCut,
    /// Look-ups of names take seconds, while the nodes must connect again.
    SlowDns,
    /// Look-ups of names fail, while the nodes must connect again.
    FailedDns,
    /// A client with a valid key asks at ten times its project's quota.
    ClientLoop,
    /// A node's peer links lose each packet of over 1,400 bytes.
    LargePacketLoss,
    /// No peer or client reaches a node's ports, while the node's own connections go on.
    InboundCut,
    /// A node has 256 kbit/s to each peer, agent and edge.
    ThinLink,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Target {
    /// The node that leads when the fault begins, or its region.
    Leader,
    /// A random follower, or its region.
    Follower,
    /// The first node of the first region, or that region.
    FirstStage,
    All,
    /// The first node of the region that the fault names, or that region.
    #[default]
    Region,
}

impl Class {
    pub(crate) const ALL: [Self; 37] = [
        Self::Kill,
        Self::Pause,
        Self::RegionLoss,
        Self::OneWayCut,
        Self::Bridge,
        Self::Flapping,
        Self::SlowLink,
        Self::Loss,
        Self::Swizzle,
        Self::Stop,
        Self::RollingRestart,
        Self::Upgrade,
        Self::Downgrade,
        Self::PowerLoss,
        Self::FullDisk,
        Self::CpuSqueeze,
        Self::MemorySqueeze,
        Self::Descriptors,
        Self::ClientFlood,
        Self::ClockJump,
        Self::SlowSync,
        Self::FailedSync,
        Self::FlippedBytes,
        Self::BadDocument,
        Self::ExpiredCertificates,
        Self::Rollout,
        Self::RegionIsolation,
        Self::BrokenLink,
        Self::Backlog,
        Self::MajorityLoss,
        Self::OperatorCut,
        Self::SlowDns,
        Self::FailedDns,
        Self::ClientLoop,
        Self::LargePacketLoss,
        Self::InboundCut,
        Self::ThinLink,
    ];

    pub(crate) fn takes(self, target: Target) -> bool {
        match self {
            Self::Kill | Self::PowerLoss | Self::FullDisk | Self::SlowSync | Self::ClockJump => true,
            Self::Swizzle
            | Self::RollingRestart
            | Self::Upgrade
            | Self::Downgrade
            | Self::BadDocument
            | Self::ExpiredCertificates
            | Self::Rollout
            | Self::MajorityLoss
            | Self::SlowDns
            | Self::FailedDns => target == Target::All,
            Self::BrokenLink => !matches!(target, Target::All | Target::Leader),
            Self::Pause
            | Self::Stop
            | Self::RegionLoss
            | Self::OneWayCut
            | Self::Bridge
            | Self::Flapping
            | Self::SlowLink
            | Self::Loss
            | Self::LargePacketLoss
            | Self::InboundCut
            | Self::ThinLink
            | Self::CpuSqueeze
            | Self::MemorySqueeze
            | Self::Descriptors
            | Self::ClientFlood
            | Self::ClientLoop
            | Self::FailedSync
            | Self::FlippedBytes
            | Self::RegionIsolation
            | Self::Backlog
            | Self::OperatorCut => target != Target::All,
        }
    }

    /// Whether it can enclose other faults: it persists unattended, and the unaffected nodes form a cluster.
    pub(crate) fn allows_nesting(self) -> bool {
        match self {
            Self::Kill
            | Self::Pause
            | Self::RegionLoss
            | Self::OneWayCut
            | Self::SlowLink
            | Self::Loss
            | Self::LargePacketLoss
            | Self::InboundCut
            | Self::ThinLink
            | Self::PowerLoss
            | Self::FullDisk
            | Self::CpuSqueeze
            | Self::Descriptors
            | Self::SlowSync
            | Self::Rollout
            | Self::RegionIsolation => true,
            Self::Bridge
            | Self::Flapping
            | Self::Swizzle
            | Self::Stop
            | Self::RollingRestart
            | Self::Upgrade
            | Self::Downgrade
            | Self::MemorySqueeze
            | Self::ClientFlood
            | Self::ClientLoop
            | Self::ClockJump
            | Self::FailedSync
            | Self::FlippedBytes
            | Self::BadDocument
            | Self::ExpiredCertificates
            | Self::BrokenLink
            | Self::Backlog
            | Self::MajorityLoss
            | Self::OperatorCut
            | Self::SlowDns
            | Self::FailedDns => false,
        }
    }

    pub(crate) fn breaks_dns(self) -> bool {
        matches!(self, Self::SlowDns | Self::FailedDns)
    }

    /// Whether it hits all nodes of its target's region.
    pub(crate) fn hits_region(self) -> bool {
        matches!(self, Self::RegionLoss | Self::RegionIsolation | Self::Backlog)
    }

    /// Whether it needs the build before the one under test.
    pub(crate) fn needs_previous(self) -> bool {
        matches!(self, Self::Upgrade | Self::Downgrade)
    }

    /// The prerequisite besides network namespaces.
    pub(crate) fn needs(self) -> Option<Facility> {
        match self {
            Self::Kill
            | Self::Pause
            | Self::RegionLoss
            | Self::OneWayCut
            | Self::Bridge
            | Self::Flapping
            | Self::SlowLink
            | Self::Loss
            | Self::LargePacketLoss
            | Self::InboundCut
            | Self::ThinLink
            | Self::Swizzle
            | Self::Stop
            | Self::RollingRestart
            | Self::Upgrade
            | Self::Downgrade
            | Self::Descriptors
            | Self::ClientFlood
            | Self::ClientLoop
            | Self::FlippedBytes
            | Self::BadDocument
            | Self::ExpiredCertificates
            | Self::Rollout
            | Self::RegionIsolation
            | Self::BrokenLink
            | Self::Backlog
            | Self::MajorityLoss
            | Self::OperatorCut
            | Self::SlowDns
            | Self::FailedDns => None,
            Self::PowerLoss | Self::FullDisk => Some(Facility::Disk),
            Self::CpuSqueeze => Some(Facility::Cpu),
            Self::MemorySqueeze => Some(Facility::Memory),
            Self::ClockJump => Some(Facility::Clock),
            Self::SlowSync | Self::FailedSync => Some(Facility::Trace),
        }
    }
}

impl fmt::Display for Class {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // As scenarios write it.
        self.serialize(f)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}
