//! Tests that each feature level accepts every certificate chain that the previous one does, and that level 1 accepts
//! nothing new.

use ed25519_dalek::{Signer as _, SigningKey};
use proptest::prelude::*;
use proptest::sample::Index;

use super::*;

#[test]
fn later_levels_accept_all_chains_of_level_1() {
    for vector in CHAINS.iter() {
        let later = verify_as(FeatureLevel::NEWEST, byte_strings(vector, "chain"), vector).is_ok();
        let is_new = || LEVEL_2_CHAINS.iter().any(|other| other.valid() && has_same_input(other, vector));
        assert_eq!(later, vector.valid() || is_new(), "{}", vector.name);
    }
    for vector in ANCHORS.iter().filter(|vector| vector.valid()) {
        let anchor = Anchor::parse(vector.bytes("certificate")).unwrap();
        assert_eq!(anchor.level(), FeatureLevel::FIRST, "{}", vector.name);
    }
}

#[test]
fn level_1_accepts_no_new_chains() {
    for vector in LEVEL_2_CHAINS.iter() {
        assert!(
            verify_as(FeatureLevel::FIRST, byte_strings(vector, "chain"), vector).is_err(),
            "{}",
            vector.name
        );
    }
    for vector in LEVEL_2_ANCHORS.iter().filter(|vector| vector.valid()) {
        let anchor = Anchor::parse(vector.bytes("certificate")).unwrap();
        assert_eq!(anchor.level(), FeatureLevel::SECOND, "{}", vector.name);
    }
}

#[test]
fn a_path_is_remembered_for_its_level() {
    let vector = LEVEL_2_CHAINS.iter().find(|vector| vector.name == "mail-host").unwrap();
    let (chain, anchors) = (Chain::parse(byte_strings(vector, "chain")).unwrap(), anchors(vector));
    let cache = VerifyCache::default();
    let verify_as =
        |level| chain.verify_cached_at(level, &anchors, &cache, ALICE, time(vector, "at")).is_ok();
    assert_eq!(
        [FeatureLevel::NEWEST, FeatureLevel::FIRST, FeatureLevel::NEWEST].map(verify_as),
        [true, false, true]
    );
}

fn has_same_input(one: &Vector, other: &Vector) -> bool {
    ["chain", "anchors", "address", "at"].iter().all(|field| one.value(field) == other.value(field))
}

/// A DER value as a tree, so that its lengths stay correct after an edit.
#[derive(Clone, Debug)]
struct Node {
    tag: u8,
    content: Content,
}

#[derive(Clone, Debug)]
enum Content {
    Bytes(Vec<u8>),
    Nodes(Vec<Node>),
}

impl Node {
    fn read(bytes: &[u8]) -> Option<Vec<Self>> {
        let values = der::Reader::new(bytes).read_all().ok()?;
        Some(values.iter().map(|value| Self::new(value.tag, value.content)).collect())
    }

    fn new(tag: u8, bytes: &[u8]) -> Self {
        // An extension holds DER in an OCTET STRING.
        let has_children = tag & 0x20 != 0 || (tag == der::OCTET_STRING && bytes.len() > 1);
        let nodes = Some(bytes).filter(|_| has_children).and_then(Self::read);
        Self { tag, content: nodes.map_or_else(|| Content::Bytes(bytes.to_vec()), Content::Nodes) }
    }

    fn write(&self) -> Vec<u8> {
        match &self.content {
            Content::Bytes(bytes) => der(self.tag, bytes),
            Content::Nodes(nodes) => der(self.tag, &write(nodes)),
        }
    }

    fn count(&self) -> usize {
        match &self.content {
            Content::Bytes(_) => 1,
            Content::Nodes(nodes) => 1 + nodes.iter().map(Self::count).sum::<usize>(),
        }
    }
}

fn write(nodes: &[Node]) -> Vec<u8> {
    nodes.iter().flat_map(Node::write).collect()
}

/// The node with this pre-order index.
fn find(nodes: &[Node], mut index: usize) -> Option<&Node> {
    for node in nodes {
        match &node.content {
            _ if index == 0 => return Some(node),
            Content::Nodes(inner) if index < node.count() => return find(inner, index - 1),
            _ => index -= node.count(),
        }
    }
    None
}

#[derive(Clone, Debug)]
enum Edit {
    Remove,
    Repeat,
    Tag(u8),
    Byte(Index, u8),
    Grow(Vec<u8>),
    /// Swaps the node with its next sibling.
    Swap,
    /// Replaces the node with one from another certificate.
    Replace(Index, Index),
}

impl Edit {
    /// Changes the node that [`find`] gives for `index`.
    fn apply(&self, nodes: &mut Vec<Node>, mut index: usize) {
        for at in 0..nodes.len() {
            let count = nodes[at].count();
            if index == 0 {
                return self.change(nodes, at);
            }
            if index < count {
                let Content::Nodes(inner) = &mut nodes[at].content else { return };
                return self.apply(inner, index - 1);
            }
            index -= count;
        }
    }

    fn change(&self, nodes: &mut Vec<Node>, at: usize) {
        match self {
            Self::Remove => drop(nodes.remove(at)),
            Self::Repeat => nodes.insert(at, nodes[at].clone()),
            Self::Tag(tag) => nodes[at].tag = *tag,
            Self::Swap if at + 1 < nodes.len() => nodes.swap(at, at + 1),
            Self::Swap => {}
            Self::Byte(index, value) => {
                if let Content::Bytes(bytes) = &mut nodes[at].content
                    && !bytes.is_empty()
                {
                    let offset = index.index(bytes.len());
                    bytes[offset] = *value;
                }
            }
            Self::Grow(more) => match &mut nodes[at].content {
                Content::Bytes(bytes) => bytes.extend(more),
                Content::Nodes(inner) => inner.push(Node { tag: 4, content: Content::Bytes(more.clone()) }),
            },
            Self::Replace(vector, node) => {
                let certificates = byte_strings(vector.get(&CHAINS), "chain");
                let Some(other) = certificates.first().and_then(|der| Node::read(der)) else { return };
                let count = other.iter().map(Node::count).sum::<usize>().max(1);
                if let Some(node) = find(&other, node.index(count)) {
                    nodes[at] = node.clone();
                }
            }
        }
    }
}

fn edit() -> impl Strategy<Value = Edit> {
    let (any_index, byte) = (any::<Index>, any::<u8>);
    let tag = prop_oneof![
        byte(),
        prop::sample::select(&[1_u8, 2, 3, 5, 6, 0x0c, 0x13, 0x14, 0x16, 0x1e, 0x30, 0x31][..])
    ];
    prop_oneof![
        Just(Edit::Remove),
        Just(Edit::Repeat),
        Just(Edit::Swap),
        tag.prop_map(Edit::Tag),
        (any_index(), byte()).prop_map(|(index, value)| Edit::Byte(index, value)),
        prop::collection::vec(byte(), 1..4).prop_map(Edit::Grow),
        (any_index(), any_index()).prop_map(|(vector, node)| Edit::Replace(vector, node)),
    ]
}

/// Edits a certificate and signs it again. Returns `None` unless `issuer` has one of the vectors' Ed25519 keys.
fn sign_changed(certificate: &[u8], issuer: &[u8], edits: &[(Index, Edit)]) -> Option<Vec<u8>> {
    let is_key = |key: &SigningKey| {
        let key = key.verifying_key().to_bytes();
        issuer.windows(key.len()).any(|bytes| bytes == key)
    };
    let key = (1..=10_u8).map(|seed| SigningKey::from_bytes(&[seed; 32])).find(is_key)?;
    let mut certificate = Node::read(certificate)?;
    let Content::Nodes(parts) = &mut certificate.first_mut()?.content else { return None };
    let (signed, rest) = parts.split_first()?;
    let mut signed = vec![signed.clone()];
    for (target, edit) in edits {
        // Skip node 0, which is the whole TBSCertificate.
        let count = signed.iter().map(Node::count).sum::<usize>();
        edit.apply(&mut signed, 1 + target.index(count.max(2) - 1));
    }
    let signed = write(&signed);
    let signature = der(der::BIT_STRING, &[&[0], &key.sign(&signed).to_bytes()[..]].concat());
    Some(der(der::SEQUENCE, &[signed, rest.first()?.write(), signature].concat()))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8192))]

    #[test]
    fn a_valid_certificate_stays_valid_at_a_later_level(
        choice in any::<Index>(), target in any::<Index>(), edits in prop::collection::vec((any::<Index>(), edit()), 1..4),
    ) {
        let vector = choice.get(&CHAINS);
        let (mut certificates, mut anchors) = (byte_strings(vector, "chain"), byte_strings(vector, "anchors"));
        prop_assume!(!certificates.is_empty() && !anchors.is_empty());
        // The last index stands for the anchor.
        let index = target.index(certificates.len() + 1);
        let issuer = certificates.get(index + 1).unwrap_or(&anchors[0]);
        let changed = sign_changed(certificates.get(index).unwrap_or(&anchors[0]), issuer, &edits);
        prop_assume!(changed.is_some());
        let changed = changed.unwrap();
        // Later levels parse everything that level 1 parses.
        if feature_level_1_rules::parse(std::slice::from_ref(&changed)).is_ok() {
            prop_assert!(Certificate::parse(&changed, 0).err().is_none());
        }
        match certificates.get_mut(index) {
            Some(certificate) => *certificate = changed,
            None => anchors[0] = changed,
        }
        let Ok(anchors) = anchors.into_iter().map(Anchor::parse).collect::<Result<Vec<_>, _>>() else { return Ok(()) };
        let Ok(chain) = Chain::parse(certificates) else { return Ok(()) };
        let verify_as = |level| chain.verify_at(level, &anchors, vector.text("address"), time(vector, "at"));
        if verify_as(FeatureLevel::FIRST).is_ok() {
            prop_assert_eq!(verify_as(FeatureLevel::NEWEST), Ok(()));
        }
    }
}
