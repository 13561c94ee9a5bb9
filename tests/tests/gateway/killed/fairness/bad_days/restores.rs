//! Backups, restores, and the runbook for a theft.

use rand::Rng as _;

use super::{Day, Party, REPLACE_ALL, SENDER};

impl Day {
    pub(super) async fn back_up(&mut self, is_own: bool) {
        // One that outlasts the night, and one that does not.
        for days in [1, 3] {
            self.submit(SENDER, days, true).await;
        }
        // The restore will lose the stop.
        self.abandon_mailing(SENDER, async |day| day.take_backup(is_own).await).await;
    }

    async fn take_backup(&mut self, is_own: bool) {
        println!("{} backup", self.now());
        self.backup = Some((self.now(), self.record.letters.len()));
        if is_own {
            self.record.commands.push((self.now(), "backup".to_owned()));
        }
        self.run.provider.back_up(is_own).await;
    }

    pub(super) async fn restore(&mut self, is_own: bool) {
        let (taken, kept) = self.backup.take().unwrap();
        let waiting = self.candidates(true, None);
        for letter in [kept - 2, kept - 1].into_iter().filter(|letter| waiting.contains(letter)) {
            self.release(letter).await;
        }
        // The service works for longer than a restart may take.
        self.skip(110).await;
        self.withdraw(Party::Sender).await;
        self.accept().await;
        let failed = self.kill();
        let seconds = self.draw_downtime();
        self.skip(seconds).await;
        self.record.commands.push((self.now(), if is_own { "restore" } else { "after-restore" }.to_owned()));
        self.run.provider.restore(is_own, self.run.random.gen_bool(0.5).then_some(failed)).await;
        self.record.lost.push(taken..failed);
        self.record.letters[kept..].iter_mut().for_each(|letter| letter.is_lost = true);
        // As the manual says.
        for letter in 0..kept {
            if self.record.letters[letter].erased.is_some_and(|at| taken <= at)
                && !self.record.letters[letter].is_lost
            {
                self.erase(letter).await;
            }
        }
        if self.record.closed.is_some_and(|at| taken <= at) {
            self.command("customer close example.com").await;
        }
        if self.record.commands.iter().any(|(at, line)| taken <= *at && line == REPLACE_ALL) {
            self.command(REPLACE_ALL).await;
        }
        self.launch(failed).await;
        self.continue_mailing().await;
    }

    /// The runbook, with a backup that lacks an acceptance. To the gateway, a thief's acceptance looks the same.
    pub(super) async fn end_theft(&mut self) {
        let (taken, _) = self.backup.take().unwrap();
        self.accept().await;
        let failed = self.kill();
        self.record.commands.push((self.now(), "restore".to_owned()));
        self.run.provider.restore(true, Some(failed)).await;
        self.record.lost.push(taken..failed);
        self.run.provider.replace_ca().await;
        for letter in &mut self.record.letters {
            letter.is_undecidable = letter.accepted().is_none();
        }
        self.command(REPLACE_ALL).await;
        self.command("customer sign-out --all").await;
        self.launch(failed).await;
    }
}
