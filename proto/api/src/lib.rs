//! The network layer: the gRPC API, and the pinned TLS that it runs on.
//!
//! - [`v1`]: messages, clients and servers, generated from `fairpost/v1/*.proto`. What the `bytes` fields contain is
//!   parsed by `fairpost-proto`.
//! - [`tls`]: authenticates the peer. Server, SDK and operators' tools share it.
//! - [`limits`]: the largest messages, to be set on clients and servers.

pub mod limits;
pub mod tls;

/// Package `fairpost.v1`.
pub mod v1 {
    tonic::include_proto!("fairpost.v1");
}

/// The metadata key that selects the Raft group of a call to `Consensus`. Its value is the 32 bytes of the cluster's
/// id, or, in a key ceremony, of the proposal's digest.
pub const GROUP: &str = "fairpost-group-bin";

/// The metadata that says which epoch a call of a member or an operator is for, as a decimal number. Without it the
/// call is for the newest epoch at the port that was dialled.
pub const FOR_EPOCH: &str = "fairpost-for-epoch";

/// The metadata of a response to `ConfirmPosting` that names the newest view that the server knows. Its value is the 32
/// bytes of that view's digest.
pub const NEWEST_VIEW: &str = "fairpost-newest-view-bin";

/// The `ErrorInfo` reasons that deny that an exchange has a verdict. A server that has the verdict returns it instead,
/// but an honest server that lags may give them, so `f + 1` such rejections prove nothing.
pub const DENIAL_REASONS: [&str; 4] = ["UNDECIDED", "TOO_LATE", "CERTIFICATE", "INVALID"];

/// The compiled .proto files, for server reflection: a `google.protobuf.FileDescriptorSet`.
pub const FILE_DESCRIPTOR_SET: &[u8] = tonic::include_file_descriptor_set!("fairpost");

#[cfg(test)]
mod tests {
    use prost::Message as _;

    #[test]
    fn the_descriptors_name_every_service() {
        let set = prost_types::FileDescriptorSet::decode(super::FILE_DESCRIPTOR_SET).unwrap();
        let mut services: Vec<&str> =
            set.file.iter().flat_map(|file| &file.service).map(|service| service.name()).collect();
        services.sort_unstable();
        assert_eq!(
            services,
            [
                "Admin",
                "Audit",
                "Ceremony",
                "Cluster",
                "Conditions",
                "Consensus",
                "Epochs",
                "Exchange",
                "Handover",
                "History",
                "Peer",
                "Revocations",
                "Storage",
                "Tokens"
            ]
        );
    }
}
