//! A sender and a recipient who keep their files in a directory, and run the command-line programs of any release.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use fairpost_tests::release::Release;
use fairpost_tests::{Cluster, test_mail};

/// The party that makes a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Party {
    Sender,
    Recipient,
}

impl Party {
    const fn identity(self) -> &'static str {
        match self {
            Self::Sender => "@sender.id",
            Self::Recipient => "@recipient.id",
        }
    }
}

/// A directory with both parties' files, and a cluster's trust file.
pub(crate) struct CliParties {
    directory: tempfile::TempDir,
    trust: PathBuf,
    mail_count: AtomicUsize,
}

impl CliParties {
    /// Uses the programs of `release` to create both identities, certified by the cluster's CA.
    pub(crate) async fn new(cluster: &Cluster, release: &Release) -> Self {
        let directory = tempfile::tempdir().unwrap();
        // A copy, so that the parties keep the old trust file when the operators update theirs.
        let trust = directory.path().join("cluster.trust");
        std::fs::copy(cluster.path().join("cluster.trust"), &trust).unwrap();
        let parties = Self { directory, trust, mail_count: AtomicUsize::default() };
        let ca = cluster.ca_directory().display().to_string();
        for party in ["sender", "recipient"] {
            let line = format!("identity new --ca {ca} --out @{party}.id {party}@example.org");
            parties.run_fairpost(release, &line).await;
        }
        let card = parties.run_fairpost(release, "identity card @recipient.id").await;
        std::fs::write(parties.path("recipient.card"), card).unwrap();
        std::fs::write(parties.path("mail"), test_mail()).unwrap();
        parties
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Runs `fairpost`, asserts success, and returns its standard output. `@name` stands for a file in the directory.
    async fn run_fairpost(&self, release: &Release, line: &str) -> Vec<u8> {
        let words = line.split(' ').map(|word| match word.strip_prefix('@') {
            Some(file) => self.path(file).into_os_string(),
            None => word.into(),
        });
        let output = release.run("fairpost", words).await.unwrap();
        assert_eq!(output.code, Some(0), "{release:?} fairpost {line}: {}", output.err);
        output.out
    }

    /// Runs the subcommand `verb` on a mail as `party`.
    async fn run_as(&self, release: &Release, party: Party, verb: &str, mail: &str) -> Vec<u8> {
        let trust = self.trust.display();
        self.run_fairpost(
            release,
            &format!("{verb} --cluster {trust} --identity {} @{mail}.eml", party.identity()),
        )
        .await
    }

    /// Seals a mail as the sender, and returns its name.
    pub(crate) async fn seal(&self, release: &Release) -> String {
        let number = self.mail_count.fetch_add(1, Ordering::Relaxed);
        let (name, protocol) = (format!("mail-{number}"), ["cmp1", "cmp2"][number % 2]);
        let trust = self.trust.display();
        let line = format!(
            "seal --cluster {trust} --identity @sender.id --to @recipient.card --protocol {protocol} --expires 1h @mail"
        );
        std::fs::write(self.path(&format!("{name}.eml")), self.run_fairpost(release, &line).await).unwrap();
        name
    }

    /// Opens a mail as the recipient, and asserts that the content is unchanged.
    pub(crate) async fn open(&self, release: &Release, name: &str) {
        let opened = self.run_as(release, Party::Recipient, "open", name).await;
        assert!(opened == test_mail(), "{release:?} opens {name} to different content");
    }

    /// Ends an exchange as `party`. `verb` is "withdraw" or "refuse".
    pub(crate) async fn end_exchange(&self, release: &Release, party: Party, verb: &str, name: &str) {
        self.run_as(release, party, verb, name).await;
    }

    /// Returns the verdict that the sender's status query reports.
    pub(crate) async fn verdict(&self, release: &Release, name: &str) -> String {
        let output = self.run_as(release, Party::Sender, "status -o json", name).await;
        let status: serde_json::Value = serde_json::from_slice(&output).unwrap();
        status["verdict"].as_str().unwrap().to_owned()
    }

    /// Fetches the proof as the sender, saves it, and verifies it.
    pub(crate) async fn prove(&self, release: &Release, name: &str) {
        let proof = self.run_as(release, Party::Sender, "proof", name).await;
        std::fs::write(self.path(&format!("{name}.proof")), proof).unwrap();
        self.verify_proof(release, name).await;
    }

    /// Verifies the saved proof, as a judge would.
    pub(crate) async fn verify_proof(&self, release: &Release, name: &str) {
        let trust = self.trust.display();
        self.run_fairpost(release, &format!("verify --cluster {trust} --mail @{name}.eml @{name}.proof"))
            .await;
    }

    /// Seals, opens and proves a mail, and returns its name.
    pub(crate) async fn exchange(&self, release: &Release) -> String {
        let name = self.seal(release).await;
        self.open(release, &name).await;
        self.prove(release, &name).await;
        name
    }

    /// Returns the names of all mails with a saved proof.
    pub(crate) fn proved_mails(&self) -> Vec<String> {
        let files = std::fs::read_dir(self.directory.path()).unwrap();
        let proofs = files.filter_map(|file| {
            let path = file.unwrap().path();
            let is_proof = path.extension().is_some_and(|extension| extension == "proof");
            is_proof.then(|| mail_name(&path))
        });
        proofs.collect()
    }
}

fn mail_name(path: &Path) -> String {
    path.file_stem().unwrap().to_string_lossy().into_owned()
}
