//! Tests that the verifier of 0.7.0, which predates direct rounds, judges their test vectors as this version does.

use std::fs;

use fairpost::armor;
use fairpost_fixtures::vectors::{bytes, vectors};
use fairpost_tests::release::{BEFORE_DIRECT_ROUNDS, Release};

#[tokio::test]
async fn the_verifier_of_0_7_understands_direct_votes() {
    let (release, directory) =
        (Release::from_commit(BEFORE_DIRECT_ROUNDS).unwrap(), tempfile::tempdir().unwrap());
    let [trust_path, proof_path, mail_path] =
        ["cluster.trust", "proof", "mail"].map(|name| directory.path().join(name));
    let mut count = 0;
    for (file, field) in [("proof.json", "proof"), ("misconduct.json", "misconduct")] {
        let (all_vectors, trust) = vectors(file);
        fs::write(&trust_path, armor::encode(armor::TRUST, &trust.to_bytes())).unwrap();
        for vector in
            all_vectors.iter().filter(|vector| vector["name"].as_str().unwrap().starts_with("direct-"))
        {
            fs::write(&proof_path, bytes(&vector[field])).unwrap();
            let mut arguments =
                vec!["verify".as_ref(), "--cluster".as_ref(), trust_path.as_os_str(), proof_path.as_os_str()];
            if vector["mail"].is_string() {
                fs::write(&mail_path, bytes(&vector["mail"])).unwrap();
                arguments.extend(["--mail".as_ref(), mail_path.as_os_str()]);
            }
            let output = release.run("fairpost", arguments).await.unwrap();
            let (code, error) = vector["error"].as_str().map_or((0, ""), |error| (4, error));
            assert!(
                output.code == Some(code) && output.err.contains(error),
                "{}: {output:?}",
                vector["name"]
            );
            count += 1;
        }
    }
    assert_eq!(count, 9, "the number of vectors of direct rounds");
}
