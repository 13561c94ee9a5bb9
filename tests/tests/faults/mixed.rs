//! Mixes bit flips, failed starts, broken links and reconfigurations in a seeded order. In the end every member must
//! serve every proof.

use anyhow::{Context as _, ensure};
use fairpost::SealedMail;
use fairpost_tests::damage::flip_bit;
use fairpost_tests::fault_injection::{FaultCluster, Link, Network, command};
use fairpost_tests::{Settings, binary, eventually, get_proof, wait_for_epoch_start};
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use crate::scenario;
use crate::traffic::{open_and_check, seal};

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// In this database, relative to the data directory.
    BitFlip(&'static str),
    /// On all members, which often share a configuration.
    FailedStart,
    BrokenLink,
}

/// The faults of each epoch. They strike one member, which is what the cluster tolerates.
const FAULTS_BY_EPOCH: [&[Fault]; 2] = [
    &[Fault::BitFlip("ledger"), Fault::FailedStart, Fault::BrokenLink],
    &[
        Fault::BitFlip("history/epoch-0/ledger"),
        Fault::BitFlip("epochs/1/data/witness"),
        Fault::FailedStart,
        Fault::BrokenLink,
    ],
];

async fn launch_and_wait(testbed: &mut FaultCluster, node: usize) -> anyhow::Result<()> {
    testbed.cluster.launch(node)?;
    eventually("the restarted server's status", async || testbed.status(node).await.map(drop)).await
}

async fn wait_for_repair(testbed: &FaultCluster) -> anyhow::Result<()> {
    let is_intact =
        async || testbed.cluster.ctl("storage status").await.ok().filter(|output| output.code == Some(0));
    eventually("a clean `storage status`", is_intact).await.map(drop)
}

async fn inject(
    testbed: &mut FaultCluster,
    fault: Fault,
    victim: usize,
    random: &mut ChaCha8Rng,
) -> anyhow::Result<()> {
    match fault {
        Fault::BitFlip(database) => {
            // A restart turns the write-ahead log into tables.
            testbed.kill(victim)?;
            launch_and_wait(testbed, victim).await?;
            testbed.kill(victim)?;
            // A ledger is rebuilt only while all other members answer.
            if database == "ledger" {
                testbed.network.set_all(Link::CLEAR);
            }
            flip_bit(&testbed.cluster.data_directory(victim).join(database), random.random_range(0..200))?;
            launch_and_wait(testbed, victim).await?;
            if database == "ledger" {
                wait_for_repair(testbed).await?;
            }
        }
        Fault::FailedStart => {
            let program = binary("fairpostd").display().to_string();
            for node in 0..4 {
                testbed.kill(node)?;
                let namespace = format!("--net=/run/netns/{}", Network::namespace(node));
                let limit = format!("--nofile={}", random.random_range(14..22));
                let config = testbed.cluster.nodes[node].config.display().to_string();
                let output =
                    command("nsenter", [&namespace, "prlimit", &limit, &program, "run", "--config", &config]);
                ensure!(format!("{output:?}").contains("Too many open files"), "{output:?}");
            }
            for node in 0..4 {
                launch_and_wait(testbed, node).await?;
            }
        }
        Fault::BrokenLink => {
            testbed.network.set_both(victim, (victim + random.random_range(1..4)) % 4, Link::CUT)
        }
    }
    Ok(())
}

async fn open_via(
    testbed: &FaultCluster,
    mut sealed: SealedMail,
    contact: usize,
) -> anyhow::Result<SealedMail> {
    open_and_check(testbed, &testbed.cluster.client(contact)?, &mut sealed).await?;
    Ok(sealed)
}

scenario!(
    #[ignore = "system, long"]
    mixed_faults_cost_no_proof,
    async {
        let seed =
            std::env::var("FAIRPOST_SEED").map_or_else(|_| Ok(rand::random::<u64>()), |seed| seed.parse())?;
        println!("to repeat this run: FAIRPOST_SEED={seed}");
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        // The history is fetched only with 512 MiB free.
        let settings = Settings { skew_millis: 4000, ..Settings::default() };
        let mut testbed = FaultCluster::start_with_disk_size("mixed", settings, seed, 2048).await?;
        let (mut mails, mut victims) = (Vec::new(), [0, 1, 2, 3]);
        victims.shuffle(&mut random);
        for (faults, victim) in FAULTS_BY_EPOCH.into_iter().zip(victims) {
            let (mut faults, pending) = (faults.to_vec(), seal(&testbed)?);
            faults.shuffle(&mut random);
            for contact in (0..4).cycle().take(12) {
                mails.push(open_via(&testbed, seal(&testbed)?, contact).await?);
            }
            for fault in faults {
                println!("{fault:?}, n{}", victim + 1);
                inject(&mut testbed, fault, victim, &mut random).await?;
                mails.push(open_via(&testbed, seal(&testbed)?, random.random_range(0..4)).await?);
            }
            wait_for_epoch_start(&testbed.cluster.reconfigure(&["key", "refresh"]).await?).await;
            mails.push(open_via(&testbed, pending, random.random_range(0..4)).await?);
            testbed.network.set_all(Link::CLEAR);
            testbed.cluster.wait_healthy().await?;
            for node in 0..4 {
                testbed.cluster.wait_for_retirement(node).await?;
            }
        }
        wait_for_repair(&testbed).await?;
        testbed.cluster.wait_for_history().await?;
        for node in 0..4 {
            let channel = testbed.cluster.channel(node)?;
            for sealed in &mails {
                let proof = get_proof(
                    &channel,
                    testbed.cluster.trust.cluster(),
                    &testbed.people.sender,
                    sealed.nro(),
                )
                .await;
                proof.with_context(|| format!("a proof from n{}", node + 1))?;
            }
        }
        let audit = testbed.cluster.ctl("audit").await?;
        ensure!(audit.code == Some(0), "{audit:?}");
        testbed.mark_passed();
        Ok(())
    }
);
