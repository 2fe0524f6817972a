//! Wire and storage contracts. Conversions belong to the crate that owns the meaning.
//!
//! | module | contract | spoken with |
//! |---|---|---|
//! | [`config`] | native fetch and watch | SDKs, proxies |
//! | [`admin`] | projects, environments, keys, publishing, status | operators |
//! | [`admin_v2`] | writes with their options, history, pins, the queue | operators |
//! | [`statsig`] | Statsig's forward proxy, vendored | unmodified Statsig SDKs |
//! | [`flagd`] | flagd's source of flags, vendored | unmodified flagd providers, flagd |
//! | [`documents`] | document formats, and the types of their objects | nodes, the command |
//! | [`formats`] | versions of stored formats | the disk |
//! | [`reason`] | the reasons of refusals | operators, clients |
//! | [`rule`] | the rules of findings that clients act on | operators |
//!
//! The types of `config` and `admin` never change. Those of `admin_v2` are `#[non_exhaustive]` and gain fields: begin
//! with `default()`, and assign fields.
//!
//! The messages between nodes and on disk, in `raft` and `relay`, are promised only as bytes: old and new nodes talk, and old
//! data opens. Their Rust types gain fields in any release. The modules `bounds` and `text` are internal too.

#![forbid(unsafe_code)]

#[doc(hidden)]
pub mod bounds;
pub mod codec;
pub mod documents;
pub mod formats;
pub mod reason;
pub mod rule;
#[doc(hidden)]
pub mod text;
mod write_request;

pub use meridian::admin::v1 as admin;
pub use meridian::admin::v2 as admin_v2;
pub use meridian::config::v1 as config;
#[doc(hidden)]
pub use meridian::raft::v1 as raft;
#[doc(hidden)]
pub use meridian::relay::v1 as relay;

/// Includes code that `tests/generated.rs` generates from the `.proto` files.
macro_rules! generated {
    ($package:literal) => {
        include!(concat!("generated/", $package, ".rs"));
    };
}

#[allow(unreachable_pub, clippy::all)] // generated
/// The packages, nested as their names say, because generated code refers to its siblings by `super`.
mod meridian {
    pub mod config {
        pub mod v1 {
            generated!("meridian.config.v1");
        }
    }
    pub mod admin {
        pub mod v1 {
            generated!("meridian.admin.v1");

            impl Diagnosis {
                /// Names the members that have the problem.
                pub fn about(self, nodes: &[u64]) -> Self {
                    Self { nodes: nodes.to_vec(), ..self }
                }
            }
        }
        pub mod v2 {
            generated!("meridian.admin.v2");

            /// The revision of this contract, for the field `needs` of a request.
            pub const REVISION: u32 = 6;

            impl Advice {
                pub fn new(fact: &str, remedies: &[Remedy]) -> Self {
                    Self {
                        fact: fact.to_owned(),
                        remedies: remedies.iter().copied().map(i32::from).collect(),
                        ..Self::default()
                    }
                }

                pub fn offers(&self, remedy: Remedy) -> bool {
                    self.remedies.contains(&remedy.into())
                }
            }
        }
    }
    pub mod raft {
        pub mod v1 {
            generated!("meridian.raft.v1");
        }
    }
    pub mod relay {
        pub mod v1 {
            generated!("meridian.relay.v1");
        }
    }
}

#[allow(unreachable_pub, clippy::all)] // generated
/// `statsig_forward_proxy`: Statsig's contract, vendored.
pub mod statsig {
    generated!("statsig_forward_proxy");
}

#[allow(unreachable_pub, clippy::all)] // generated
/// `flagd.sync.v1`: flagd's contract, vendored.
pub mod flagd {
    generated!("flagd.sync.v1");
}

/// The serialized `FileDescriptorSet` of all contracts, for gRPC reflection.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!("generated/descriptors.bin");

/// Begins the token of a sign-in. Lets a node say that a sign-in has ended, although it keeps nothing of that token.
pub const SIGN_IN_PREFIX: &str = "signin-";
