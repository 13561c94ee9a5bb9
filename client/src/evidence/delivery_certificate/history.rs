//! The parts of the page that come from the provider's timeline: its rows, and the obstacles below the verdict.

use std::collections::HashSet;

use fairpost_proto::ids::Verdict;

use super::page::{LayoutBlock, PageContentBuilder, Row, shortened};
use super::{Event, EventKind, Statement};

/// The most events that are listed.
pub(super) const MAX_EVENTS: usize = 60;
/// How many events page 1 is tried with, until they fit.
pub(super) const FIRST_PAGE_EVENTS: [usize; 7] = [24, 18, 14, 11, 8, 5, 2];

impl PageContentBuilder<'_> {
    /// What the reader has to know before he draws conclusions from the verdict.
    pub(super) fn obstacles(&self) -> Option<LayoutBlock> {
        let (events, texts) = (self.options.events, self.texts);
        let last_of = |kinds: &[EventKind]| {
            let found = events.iter().filter(|event| kinds.contains(&event.kind));
            found.max_by_key(|event| event.time).map(|event| event.kind)
        };
        let is_stated = |statement| self.options.statements.contains(&statement);
        let mut sentences = Vec::new();
        sentences.extend(is_stated(Statement::AnswerNotOnRecord).then(|| texts.get("obstacle-unrecorded")));
        match self.facts.verdict?.0 {
            Verdict::Expired | Verdict::Withdrawn => {
                sentences.extend(last_of(&[EventKind::ChoseToAccept, EventKind::ChoseToDecline]).map(
                    |kind| {
                        texts.get(if kind == EventKind::ChoseToAccept {
                            "obstacle-accept"
                        } else {
                            "obstacle-decline"
                        })
                    },
                ));
                sentences.extend(self.longest_outage());
                let mut ids: Vec<_> = events.iter().filter_map(|event| event.kind.obstacle()).collect();
                ids.sort_unstable();
                ids.dedup();
                sentences.extend(ids.into_iter().rev().map(|id| texts.get(id)));
            }
            Verdict::Released => {
                let has = |kind: EventKind| events.iter().any(|event| event.kind == kind);
                let has_failed = has(EventKind::DisplayFailed)
                    && !has(EventKind::Displayed)
                    && !is_stated(Statement::ReadingMayBeLost);
                sentences.extend(has_failed.then(|| texts.get("obstacle-display")));
            }
            Verdict::Refused => {}
        }
        (!sentences.is_empty())
            .then(|| LayoutBlock::Tinted(sentences.into_iter().map(LayoutBlock::Text).collect()))
    }

    fn longest_outage(&self) -> Option<String> {
        let outages = self.options.events.iter().filter(|event| event.kind == EventKind::Outage);
        let periods: Vec<_> = outages.filter_map(|event| Some((event.time, event.end?))).collect();
        let (from, until) = periods.iter().max_by_key(|(from, until)| until.distance(*from).millis())?;
        let sentence = self
            .texts
            .with("obstacle-outage", &[("from", &self.moment(*from)), ("until", &self.moment(*until))]);
        Some(if periods.len() > 1 {
            format!("{sentence} {}", self.texts.get("obstacle-outages"))
        } else {
            sentence
        })
    }

    /// The timeline with at most `limit` of the provider's events.
    pub(super) fn time_line(&self, limit: usize) -> LayoutBlock {
        let (facts, texts) = (self.facts, self.texts);
        let mut events: Vec<_> = self.options.events.iter().collect();
        events.sort_by_key(|event| event.time);
        // No flood may hide a kind of event. Of the repeated ones, the first and the last matter most.
        let (count, mut seen) = (events.len(), HashSet::new());
        let rank = |(place, event): (usize, &&Event)| {
            (!seen.insert(event.kind), event.kind.is_routine(), place.min(count - place), place)
        };
        let mut ranks: Vec<_> = events.iter().enumerate().map(rank).collect();
        ranks.sort_unstable();
        let shown: HashSet<_> = ranks.into_iter().take(limit).map(|(.., place)| place).collect();
        let listed = events.iter().enumerate().filter(|(place, _)| shown.contains(place));
        let mut lines: Vec<_> = listed.map(|(_, event)| (event.time, self.describe(event))).collect();
        let proved = |id: &str| texts.with("event-proved", &[("event", &texts.get(id))]);
        // A proof of posting can be taken after a quick verdict, which then is the earlier evidence of the mail.
        let posted = facts.posted.map(|time| facts.verdict.map_or(time, |(_, recorded)| time.min(recorded)));
        lines.extend(posted.map(|time| (time, proved("posted-heading"))));
        lines.extend(facts.verdict.map(|(_, time)| (time, proved(&format!("{}-time", self.outcome())))));
        lines.sort_by_key(|(time, _)| *time);
        let mut rows = Vec::new();
        let mut last_day = String::new();
        for (time, event) in lines {
            let day = self.time("day", time);
            rows.extend((day != last_day).then(|| Row { name: day.clone(), value: String::new() }));
            // In a column of its own, so that no mail server's words can pass for another event.
            rows.push(Row { name: self.time("clock", time), value: event });
            last_day = day;
        }
        if count > limit {
            let name = texts.get(if limit < MAX_EVENTS { "see-details" } else { "timeline" });
            rows.push(Row {
                name,
                value: texts.with("more-events", &[("count", &(count - limit).to_string())]),
            });
        }
        LayoutBlock::TimeLine(rows)
    }

    fn describe(&self, event: &Event) -> String {
        let mut text = self.texts.get(event.kind.text_id());
        if let Some(end) = event.end {
            text = self.texts.with("event-until", &[("event", &text), ("until", &self.moment(end))]);
        }
        match (&event.detail, event.kind) {
            // The reply of a server that has accepted the invitation has its ID for the mail somewhere.
            (Some(detail), EventKind::ServerAccepted | EventKind::InvitationRelayed) => {
                format!("{text}: {detail}")
            }
            (Some(detail), _) => format!("{text}: {}", shortened(detail)),
            (None, _) => text,
        }
    }
}
