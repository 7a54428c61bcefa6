//! The floors, and what each crate must never know. ARCHITECTURE.md gives the reasons.

use Never::{
    Any, AnyAbove, AnyCoreBut, AnyWorkspaceCrate, AnyWorkspaceCrateBut, Anything, Crate, External,
};

/// The folders of `crates/`, from the bottom up. A crate depends on its own floor or lower ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, strum::EnumString)]
#[strum(serialize_all = "lowercase")]
pub(super) enum Floor {
    Words,
    Content,
    Cores,
    Machine,
    Net,
    Cluster,
    Features,
    Client,
    Services,
    Program,
    Testing,
}

/// What a row forbids.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Never {
    Anything,
    AnyWorkspaceCrate,
    AnyWorkspaceCrateBut(&'static str),
    /// Every other crate of a floor.
    Any(Floor),
    AnyAbove(Floor),
    AnyCoreBut(&'static str),
    Crate(&'static str),
    External(&'static [&'static str]),
}

impl Floor {
    /// What holds for every crate of the floor, beside its own row.
    pub(super) fn never(self) -> &'static [Never] {
        match self {
            Self::Words => &[External(RUNTIMES)],
            Self::Content => &[Crate("proto"), External(RUNTIMES), External(&["tokio", "tonic"])],
            Self::Cores => &[Crate("proto"), External(RUNTIMES), External(WORLD)],
            Self::Services => &[Any(Self::Services), Any(Self::Client)],
            _ => &[],
        }
    }
}

/// Asynchronous runtimes and consensus.
const RUNTIMES: &[&str] = &["openraft", "async-std", "smol", "futures-executor", "sled"];

/// Everything through which the outside world would get into a core: runtimes, wires, sockets, files, randomness, metrics.
const WORLD: &[&str] = &[
    "tokio",
    "tonic",
    "prost",
    "hyper",
    "axum",
    "tower",
    "mio",
    "socket2",
    "rustix",
    "nix",
    "io-uring",
    "memmap2",
    "rand",
    "getrandom",
    "fastrand",
    "uuid",
    "prometheus-client",
    "tracing",
    "log",
    "jiff",
    "chrono",
    "time",
];

/// Wires and runtimes, for the words that must stay words.
const WIRES: &[&str] = &["tokio", "tonic", "prost"];

/// What the clippy.toml of every core disallows.
pub(super) const CORE_FENCE: &[&str] = &[
    "std::time::Instant::now",
    "std::time::SystemTime::now",
    "std::collections::HashMap",
    "std::collections::HashSet",
];

/// Externals that one crate alone names, so that they can be replaced.
pub(super) const EXCLUSIVE: &[(&str, &str)] =
    &[("openraft", "raft"), ("sled", "raft"), ("object_store", "bucket")];

/// Crates that only these may have as a normal dependency.
pub(super) const ONLY_USED_BY: &[(&str, &[&str])] = &[
    ("test-broker", &[]),
    ("testkit", &["sim", "bench", "hosts"]),
    ("sim", &[]),
    ("model", &[]),
    ("hosts", &[]),
    ("fuzz", &[]),
];

/// What a crate does not name in its own manifest, though it may reach it through a crate that hides it.
pub(super) const NEVER_NAMED: &[(&str, &[Never])] = &[("raft", &[Any(Floor::Cores)])];

/// What a crate does not reach by normal dependencies, however long the path. Most crates need no row.
pub(super) const NEVER_REACHED: &[(&str, &[Never])] = &[
    ("types", &[AnyWorkspaceCrate, External(WIRES)]),
    ("record", &[Crate("proto"), External(WIRES), External(&["rustix", "memmap2"])]),
    ("kafka-codec", &[Crate("proto"), External(WIRES)]),
    ("schema", &[AnyWorkspaceCrate]),
    ("invariants", &[Anything]),
    ("client-core", &[Any(Floor::Cores)]),
    ("env", &[Any(Floor::Cores), Crate("proto")]),
    (
        "storage",
        &[
            AnyCoreBut("log-core"),
            Crate("proto"),
            External(&["tonic", "prost", "openraft", "tokio"]),
        ],
    ),
    ("raft", &[AnyCoreBut("log-core")]),
    (
        "metadata-feed",
        &[AnyCoreBut("metadata-core"), Crate("storage"), Crate("raft"), External(&["openraft"])],
    ),
    (
        "controller-client",
        &[AnyCoreBut("metadata-core"), Crate("storage"), Crate("raft"), External(&["openraft"])],
    ),
    ("coordinator-runtime", &[Crate("group-core"), Crate("txn-core"), Crate("storage")]),
    ("kafka", &[Any(Floor::Cores), Crate("storage"), Crate("raft"), External(&["openraft"])]),
    (
        "kafka-cluster",
        &[AnyCoreBut("metadata-core"), Crate("storage"), Crate("raft"), External(&["openraft"])],
    ),
    ("share", &[Crate("proto"), Crate("group-core"), Crate("metadata-core"), Crate("storage")]),
    ("routes", &[Crate("group-core"), Crate("txn-core"), Crate("storage"), Crate("raft")]),
    ("registry-feed", &[Crate("schema"), Crate("storage"), Crate("raft")]),
    ("tiered-storage", &[Crate("metadata-core"), Crate("proto"), Crate("storage")]),
    ("backup", &[Crate("group-core"), Crate("txn-core"), Crate("storage"), Crate("raft")]),
    ("audit", &[Crate("group-core"), Crate("txn-core"), Crate("storage"), Crate("raft")]),
    ("rpc", &[Any(Floor::Cores), Crate("storage"), Crate("raft"), External(&["openraft"])]),
    (
        "client",
        &[
            AnyCoreBut("client-core"),
            Crate("proto"),
            Crate("env"),
            Crate("kafka"),
            Crate("tls"),
            Crate("auth"),
            External(&["tonic"]),
        ],
    ),
    ("auth", &[Any(Floor::Cores), External(&["tokio"])]),
    ("login", &[Any(Floor::Cores), Crate("kafka"), Crate("rpc")]),
    ("http-client", &[Any(Floor::Cores), Crate("kafka"), Crate("rpc")]),
    ("oidc", &[Any(Floor::Cores), Crate("kafka"), Crate("rpc")]),
    ("access", &[AnyCoreBut("metadata-core"), Crate("storage"), Crate("raft")]),
    ("settings", &[Any(Floor::Cores), External(&["tokio"])]),
    ("tls", &[Any(Floor::Cores), Crate("kafka"), Crate("rpc")]),
    ("text", &[AnyWorkspaceCrate, External(&["tokio"])]),
    ("bucket", &[AnyWorkspaceCrateBut("text")]),
    ("inline", &[Any(Floor::Cores)]),
    ("panics", &[Any(Floor::Cores), External(&["tokio"])]),
    ("telemetry", &[Any(Floor::Cores)]),
    ("notation", &[Any(Floor::Cores)]),
    ("doctor", &[Any(Floor::Cores), Crate("routes"), Crate("storage"), Crate("raft")]),
    ("queue-admin", &[Any(Floor::Cores), Crate("routes"), Crate("storage"), Crate("raft")]),
    ("checker", &[Anything]),
    (
        "cluster-test",
        &[AnyCoreBut("client-core"), Crate("routes"), Crate("storage"), Crate("raft")],
    ),
    ("console", &[Crate("raft"), Crate("storage"), Any(Floor::Services)]),
    ("http-api", &[Crate("raft"), Crate("storage"), Any(Floor::Services)]),
    ("broker", &[Crate("raft")]),
    ("coordinator", &[Crate("raft")]),
    ("gateway", &[Crate("raft"), Crate("storage"), Crate("group-core"), Crate("txn-core")]),
    ("model", &[AnyAbove(Floor::Cores)]),
    ("xtask", &[AnyWorkspaceCrate]),
];
