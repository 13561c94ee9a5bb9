//! Backups, restores, and the runbook for a theft.

use rand::RngExt as _;

use super::{Party, REPLACE_ALL, SENDER, Scenario};

impl Scenario {
    pub(super) async fn back_up(&mut self, uses_own_command: bool) {
        // One deadline is later than an overnight downtime's end, and one earlier.
        for days in [1, 3] {
            self.submit(SENDER, days, true).await;
        }
        // The mailing is stopped after the backup, so the restore loses the stop.
        self.abandon_mailing(SENDER, async |scenario| scenario.take_backup(uses_own_command).await).await;
    }

    async fn take_backup(&mut self, uses_own_command: bool) {
        println!("{} backup", self.now());
        self.backup = Some((self.now(), self.record.letters.len()));
        if uses_own_command {
            self.record.commands.push((self.now(), "backup".to_owned()));
        }
        self.run.provider.back_up(uses_own_command).await;
    }

    pub(super) async fn restore(&mut self, uses_own_command: bool) {
        let (backup_at, letters_in_backup) = self.backup.take().unwrap();
        let waiting = self.candidates(true, None);
        for letter in [letters_in_backup - 2, letters_in_backup - 1]
            .into_iter()
            .filter(|letter| waiting.contains(letter))
        {
            self.release_invitation(letter).await;
        }
        // The service works for longer than a restart may take.
        self.skip_time(110).await;
        self.withdraw(Party::Sender).await;
        self.accept().await;
        let failed_at = self.kill();
        let seconds = self.random_downtime();
        self.skip_time(seconds).await;
        self.record
            .commands
            .push((self.now(), if uses_own_command { "restore" } else { "after-restore" }.to_owned()));
        self.run
            .provider
            .restore(uses_own_command, self.run.random.random_bool(0.5).then_some(failed_at))
            .await;
        self.record.lost_periods.push(backup_at..failed_at);
        self.record.letters[letters_in_backup..].iter_mut().for_each(|letter| letter.is_lost = true);
        // Repeat the commands that the restore has undone, as the manual says.
        for letter in 0..letters_in_backup {
            if self.record.letters[letter].erased_at.is_some_and(|at| backup_at <= at)
                && !self.record.letters[letter].is_lost
            {
                self.erase(letter).await;
            }
        }
        if self.record.closed_at.is_some_and(|at| backup_at <= at) {
            self.command("customer close example.com").await;
        }
        if self.record.commands.iter().any(|(at, line)| backup_at <= *at && line == REPLACE_ALL) {
            self.command(REPLACE_ALL).await;
        }
        self.launch(failed_at).await;
        self.continue_mailing().await;
    }

    /// Follows the runbook for a theft, with a backup that lacks an acceptance. The gateway can't tell this acceptance
    /// from a thief's.
    pub(super) async fn end_theft(&mut self) {
        let (backup_at, _) = self.backup.take().unwrap();
        self.accept().await;
        let failed_at = self.kill();
        self.record.commands.push((self.now(), "restore".to_owned()));
        self.run.provider.restore(true, Some(failed_at)).await;
        self.record.lost_periods.push(backup_at..failed_at);
        self.run.provider.replace_ca().await;
        for letter in &mut self.record.letters {
            letter.is_undecidable = letter.accepted_at().is_none();
        }
        self.command(REPLACE_ALL).await;
        self.command("customer sign-out --all").await;
        self.launch(failed_at).await;
    }
}
