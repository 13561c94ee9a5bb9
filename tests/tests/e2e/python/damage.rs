//! Generates many kinds of damaged proofs, on which the Python and Rust verifiers must agree.

use fairpost_proto::cbor::{Reader, Writer};

/// A proof, and the sealed mail that it refers to.
#[derive(Clone)]
pub(super) struct Case {
    pub(super) name: String,
    pub(super) proof: Vec<u8>,
    pub(super) mail: Vec<u8>,
}

/// How many bits are flipped in each proof.
const FLIPS_PER_PROOF: usize = 32;

/// Returns the `intact` cases, followed by damaged variants of each.
pub(super) fn damaged_cases(intact: &[Case]) -> Vec<Case> {
    let mut cases = intact.to_vec();
    for (case, other) in intact.iter().zip(intact.iter().cycle().skip(1)) {
        let mut add = |what: String, proof: Vec<u8>| {
            cases.push(Case { name: format!("{}-{what}", case.name), proof, mail: case.mail.clone() });
        };
        let step = (case.proof.len() / FLIPS_PER_PROOF).max(1);
        for (flip, offset) in (0..case.proof.len()).step_by(step).enumerate() {
            let mut proof = case.proof.clone();
            proof[offset] ^= 1 << (flip % 8);
            add(format!("flipped-{offset}"), proof);
        }
        add("empty".into(), vec![]);
        add("cut".into(), case.proof[..case.proof.len() - 1].to_vec());
        add("trailing".into(), [&case.proof[..], &[0]].concat());
        for (what, proof) in cbor_bombs() {
            add(what.into(), proof);
        }
        for (what, parts) in damaged_parts(&Parts::read(&case.proof), &Parts::read(&other.proof)) {
            add(what, parts.write());
        }
        let mails = [
            ("other", other.mail.clone()),
            ("cut", case.mail[..case.mail.len() - 1].to_vec()),
            ("trailing", [&case.mail[..], &[0]].concat()),
            ("without-container", case.mail[12..].to_vec()),
            ("empty", vec![]),
        ];
        for (what, mail) in mails {
            cases.push(Case { name: format!("{}-mail-{what}", case.name), mail, ..case.clone() });
        }
    }
    cases
}

/// Builds proofs whose tag makes some libraries use unbounded resources: a number of 20,000 bits, and lists that each
/// contain the previous one twice.
fn cbor_bombs() -> [(&'static str, Vec<u8>); 2] {
    const LIST_COUNT: usize = 27;
    let (mut number, mut lists) = (Writer::new(), Writer::new());
    number.map(7).uint(0).tag(2).bytes(&[1; 2500]);
    lists.map(7).uint(0).array(LIST_COUNT).tag(28).array(0);
    for previous in 0..LIST_COUNT as u64 - 1 {
        lists.tag(28).array(2).tag(29).uint(previous).tag(29).uint(previous);
    }
    [("number", number), ("lists", lists)].map(|(what, mut proof)| {
        for key in 1..7 {
            proof.uint(key).null();
        }
        (what, proof.finish())
    })
}

/// The fields of a proof.
#[derive(Clone)]
struct Parts {
    tag: String,
    /// Keys 1 to 6.
    values: Vec<Option<Vec<u8>>>,
}

const PART_NAMES: [&str; 6] = ["trust", "nro", "evidence", "certificate", "token", "lock"];
const CERTIFICATE_INDEX: usize = 3;

impl Parts {
    fn read(proof: &[u8]) -> Self {
        let mut reader = Reader::new(proof);
        let mut map = reader.map().unwrap();
        map.key(&mut reader, 0).unwrap();
        let tag = reader.text("the tag", 64).unwrap().to_owned();
        let value = |key| {
            map.key(&mut reader, key).unwrap();
            reader.bytes_or_null().unwrap().map(<[u8]>::to_vec)
        };
        Self { tag, values: (1..=6).map(value).collect() }
    }

    fn write(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.map(7).uint(0).text(&self.tag);
        for (key, value) in (1..).zip(&self.values) {
            writer.uint(key).bytes_or_null(value.as_deref());
        }
        writer.finish()
    }

    fn with_part(&self, index: usize, value: Option<Vec<u8>>) -> Self {
        let mut changed = self.clone();
        changed.values[index] = value;
        changed
    }

    fn certificate(&self) -> (Vec<u8>, Vec<Vec<u8>>) {
        let bytes = self.values[CERTIFICATE_INDEX].as_ref().unwrap();
        let mut reader = Reader::new(bytes);
        let mut map = reader.map().unwrap();
        map.key(&mut reader, 0).unwrap();
        let leaf = reader.bytes().unwrap().to_vec();
        map.key(&mut reader, 1).unwrap();
        let count = reader.array("the votes", 64).unwrap();
        (leaf, (0..count).map(|_| reader.bytes().unwrap().to_vec()).collect())
    }

    fn with_votes(&self, leaf: &[u8], votes: &[Vec<u8>]) -> Self {
        let mut writer = Writer::new();
        writer.map(2).uint(0).bytes(leaf).uint(1).array(votes.len());
        for vote in votes {
            writer.bytes(vote);
        }
        self.with_part(CERTIFICATE_INDEX, Some(writer.finish()))
    }
}

/// Returns variants of a proof in which one part is damaged, or taken from another proof.
fn damaged_parts(good: &Parts, other: &Parts) -> Vec<(String, Parts)> {
    let mut variants = Vec::new();
    for (index, name) in PART_NAMES.into_iter().enumerate() {
        let mut add =
            |what: &str, value| variants.push((format!("{name}-{what}"), good.with_part(index, value)));
        add("null", None);
        add("empty", Some(vec![]));
        add("other", other.values[index].clone());
        if let Some(value) = &good.values[index] {
            add("cut", Some(value[..value.len() - 1].to_vec()));
            add("trailing", Some([&value[..], &[0]].concat()));
            // The last bit is a signature's, a token's or a lock's.
            add("last-bit", Some([&value[..value.len() - 1], &[value[value.len() - 1] ^ 1]].concat()));
        }
    }
    for (name, tag) in
        [("verdict", "fairpost/proof/v1"), ("fraud", "fairpost/fraud/v1"), ("v2", "fairpost/proof/v2")]
    {
        variants.push((format!("claim-{name}"), Parts { tag: tag.into(), ..good.clone() }));
    }
    let ((leaf, votes), (other_leaf, other_votes)) = (good.certificate(), other.certificate());
    let mut add = |what: &str, leaf: &[u8], votes: &[Vec<u8>]| {
        variants.push((format!("votes-{what}"), good.with_votes(leaf, votes)));
    };
    for dropped in 0..votes.len() {
        let rest = votes.iter().enumerate().filter(|(index, _)| *index != dropped);
        let rest: Vec<_> = rest.map(|(_, vote)| vote.clone()).collect();
        add(&format!("without-{dropped}"), &leaf, &rest);
        let twice = [&rest[..1], &rest[..]].concat();
        add(&format!("without-{dropped}-first-twice"), &leaf, &twice);
    }
    let reversed: Vec<_> = votes.iter().rev().cloned().collect();
    add("reversed", &leaf, &reversed);
    add("none", &leaf, &[]);
    add("two", &leaf, &votes[..2]);
    add("other", &leaf, &other_votes);
    add("leaf-other", &other_leaf, &votes);
    add("both-other", &other_leaf, &other_votes);
    variants
}
