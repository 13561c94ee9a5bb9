//! Earlier epochs: their servers decide until they have handed over, and give proofs until they retire, so what is wrong with them is wrong with the cluster.

use fairpost_proto::ids::Timestamp;
use fairpost_proto::view::View;
use serde::Serialize;

use super::alarms::Found;
use super::{Kind, Members, Probe, Report, State, acknowledged};

/// An earlier epoch whose servers have not retired.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct EarlierEpoch {
    pub epoch: u32,
    /// Its last deadline.
    pub until: String,
    /// None if its servers do not know whoever asks: an operator who came later.
    pub quorum: Option<Members>,
    /// Whether a quorum of the next epoch decides what this one has left. Then its servers only answer for what they have decided.
    pub is_handed_over: bool,
    /// The members that do not say that their share is erased.
    pub shares_left: Vec<String>,
}

/// The servers of one epoch, and what they have answered.
#[derive(Clone, Debug)]
pub struct Probed {
    pub view: View,
    /// Empty if they do not know whoever asks.
    pub probes: Vec<Probe>,
}

impl Probed {
    /// Whether the servers of the epoch before may still be needed: somebody says so, and no more than `f` have retired it.
    pub fn may_need_before(&self) -> bool {
        let said = self.said_of_before();
        let retired = said.iter().filter(|until| until.is_none()).count();
        retired < said.len() && retired <= self.view.quorum().f()
    }

    /// The last deadline of the epoch before, if more than `f` say that as well.
    fn before_until(&self) -> Option<Timestamp> {
        let said = self.said_of_before();
        let alike =
            said.chunk_by(|one, other| one == other).find(|alike| alike.len() > self.view.quorum().f())?;
        alike.first().copied().flatten().and_then(Timestamp::from_millis)
    }

    /// Whether a quorum decides what the epoch before has left.
    fn has_taken_over(&self) -> bool {
        let answers = self.probes.iter().filter_map(|probe| probe.outcome.as_ref().ok());
        answers.filter(|answer| answer.status.has_taken_over).count() >= self.view.quorum().q()
    }

    fn shares_left(&self) -> Vec<String> {
        let is_erased = |name: &str| {
            let answer = self
                .probes
                .iter()
                .find(|probe| probe.name == name)
                .and_then(|probe| probe.outcome.as_ref().ok());
            answer.and_then(|answer| answer.status.next_epoch).is_some_and(|next| next.is_share_erased)
        };
        self.view.members().iter().map(|member| member.name.clone()).filter(|name| !is_erased(name)).collect()
    }

    /// In order, so those who have retired it come first.
    fn said_of_before(&self) -> Vec<Option<u64>> {
        let answers = self.probes.iter().filter_map(|probe| probe.outcome.as_ref().ok());
        let mut said: Vec<_> = answers.map(|answer| answer.status.epoch_before_until_millis).collect();
        said.sort_unstable();
        said
    }

    /// Whether this member's server of an earlier view is to be looked after: the member has stayed, answers, and has not retired it.
    fn keeps(&self, earlier: &View, name: &str) -> bool {
        let member = earlier.member_by_name(name).map(|(_, member)| member.key_id());
        let stays =
            member.and_then(|key| self.view.member_by_key(key)).is_some_and(|(_, own)| own.name == name);
        let answer =
            self.probes.iter().find(|probe| probe.name == name).and_then(|probe| probe.outcome.as_ref().ok());
        stays && answer.is_some_and(|answer| answer.status.epoch_before_until_millis.is_some())
    }
}

impl Report {
    /// What the answers of the newest epoch's servers amount to, with those of the epochs before it, the latest first.
    pub fn with_earlier(newest: &Probed, earlier: &[Probed], now: Timestamp) -> Self {
        let mut report = Self::new(&newest.view, &newest.probes, now);
        let mut found = Vec::new();
        for (later, earlier) in std::iter::once(newest).chain(earlier).zip(earlier) {
            let Some(until) = later.before_until().filter(|until| *until > now) else { break };
            let own = (!earlier.probes.is_empty()).then(|| Self::new(&earlier.view, &earlier.probes, now));
            let (quorum, is_handed_over) = (own.as_ref().map(|own| own.quorum), later.has_taken_over());
            report.earlier_epochs.push(EarlierEpoch {
                epoch: earlier.view.epoch(),
                until: until.to_string(),
                quorum,
                is_handed_over,
                shares_left: earlier.shares_left(),
            });
            let kept = |name: &str| later.keeps(&earlier.view, name) && newest.keeps(&earlier.view, name);
            found.extend(own.into_iter().flat_map(|own| own.of_earlier_epoch(until, is_handed_over, kept)));
        }
        if !found.is_empty() && report.state == State::Fine {
            report.state = State::Degraded;
        }
        report.alarms.extend(found.iter().map(|(.., text)| text.clone()));
        report.alarm_details.extend(acknowledged::alarms(found, &report.acknowledged));
        report
    }

    /// What of this report on an earlier epoch alarms those who look after the newest.
    fn of_earlier_epoch(
        self,
        until: Timestamp,
        is_handed_over: bool,
        kept: impl Fn(&str) -> bool,
    ) -> Vec<Found> {
        let (epoch, Members { usable, quorum, .. }) = (self.epoch, self.quorum);
        let stopped = if is_handed_over {
            self.nodes.iter().all(|node| node.error.is_some()).then(|| {
                format!("no server of epoch {epoch} answers: its verdicts and proofs can't be had until one does, or it has retired")
            })
        } else {
            matches!(self.state, State::NoQuorum | State::Unreached).then(|| {
                format!(
                    "epoch {epoch} decides nothing, and its mails may be accepted until {until}: {usable} of its servers can sign, and it takes {quorum} and a leader"
                )
            })
        };
        let stopped = stopped.map(|text| (Kind::Epoch, None, text));
        let alarms = self.alarm_details.into_iter().filter_map(|alarm| {
            let kind = Kind::parse(alarm.alarm?)?;
            // A member's servers have one machine and one certificate, of which the newest has told.
            let is_told = matches!(kind, Kind::Disk | Kind::Certificate | Kind::Clock | Kind::Authority);
            (!is_told && alarm.member.as_deref().is_none_or(&kept))
                .then(|| (kind, alarm.member, format!("in epoch {epoch}: {}", alarm.text)))
        });
        stopped.into_iter().chain(alarms).collect()
    }
}

#[cfg(test)]
mod tests {
    use fairpost_api::v1::NextEpoch;

    use super::super::tests::{NOW, answer, down, view, well};
    use super::*;

    /// The report where the first so many members rely on an epoch before until then, of whose servers these are down.
    fn report(relying: usize, until_millis: u64, gone: &[usize]) -> Report {
        let (mut newest, mut before) = (well(), well());
        for place in 0..relying {
            answer(&mut newest, place).status.epoch_before_until_millis = Some(until_millis);
        }
        gone.iter().for_each(|place| down(&mut before, *place));
        let [newest, before] = [newest, before].map(|probes| Probed { view: view(), probes });
        Report::with_earlier(&newest, &[before], NOW)
    }

    #[test]
    fn an_earlier_epoch_counts_until_it_retires() {
        let later = NOW.millis() + 1000;
        let fine = report(4, later, &[]);
        assert_eq!((fine.state, fine.earlier_epochs[0].quorum.unwrap().margin), (State::Fine, 1));
        let ailing = report(4, later, &[1]);
        assert_eq!(ailing.state, State::Degraded);
        assert_eq!(ailing.alarms, ["in epoch 0: n2 does not answer: connection refused"]);
        assert!(report(4, later, &[0, 3]).alarms[0].starts_with("epoch 0 decides nothing"));
        // n4 has retired it, which hides nothing of the others.
        assert_eq!(report(3, later, &[3]).state, State::Fine);
        assert_eq!(report(3, later, &[0, 3]).alarms.len(), 2);
        // One alone may say anything, and two have ended it.
        for relying in [1, 2] {
            let over = report(relying, later, &[0, 1, 2, 3]);
            assert_eq!((over.state, over.earlier_epochs), (State::Fine, vec![]));
        }
    }

    #[test]
    fn a_handed_over_epoch_needs_one_server() {
        let report = |gone: usize, is_share_erased: bool| {
            let (mut newest, mut before) = (well(), well());
            for place in 0..4 {
                let status = &mut answer(&mut newest, place).status;
                (status.epoch_before_until_millis, status.has_taken_over) = (Some(NOW.millis() + 1000), true);
                let from_millis = NOW.millis() - 900_000;
                let next =
                    NextEpoch { from_millis, is_agreed: true, is_share_erased, ..NextEpoch::default() };
                answer(&mut before, place).status.next_epoch = Some(next);
            }
            (0..gone).for_each(|place| down(&mut before, place));
            let [newest, before] = [newest, before].map(|probes| Probed { view: view(), probes });
            Report::with_earlier(&newest, &[before], NOW)
        };
        let done = report(0, true);
        assert_eq!((done.state, done.earlier_epochs[0].shares_left.len()), (State::Fine, 0));
        let one_left = report(3, true);
        assert_eq!(one_left.earlier_epochs[0].shares_left, ["n1", "n2", "n3"]);
        assert!(one_left.alarms.iter().all(|alarm| alarm.contains("does not answer")), "{one_left:?}");
        assert!(report(4, true).alarms[0].starts_with("no server of epoch 0 answers"));
        assert!(report(0, false).alarms[0].starts_with("in epoch 0: n1 has not erased its share"));
    }

    #[test]
    fn one_last_server_names_the_epoch_before() {
        let mut probed = Probed { view: view(), probes: well() };
        answer(&mut probed.probes, 0).status.epoch_before_until_millis = Some(NOW.millis());
        assert!(!probed.may_need_before(), "three have retired it");
        (1..4).for_each(|place| down(&mut probed.probes, place));
        assert!(probed.may_need_before(), "a backup must not leave it out in silence");
    }

    #[test]
    fn servers_past_their_last_deadline_alarm() {
        let overdue = report(1, NOW.millis(), &[]);
        assert_eq!((overdue.state, overdue.alarms.len()), (State::Degraded, 1));
        assert!(overdue.alarms[0].starts_with("n1 has not retired epoch 0"), "{overdue:?}");
    }
}
