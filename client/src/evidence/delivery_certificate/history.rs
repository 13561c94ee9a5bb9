//! The parts of the page that come from the provider's timeline: its rows, and the obstacles below the verdict.

use std::collections::HashSet;

use fairpost_proto::ids::Verdict;

use super::page::{LayoutBlock, PageContentBuilder, Row, shortened};
use super::{Event, EventKind, Statement};

/// The most events that are listed.
pub(super) const MAX_EVENTS: usize = 60;
/// The limits on the number of events that are tried in turn, until page 1 fits.
pub(super) const FIRST_PAGE_EVENT_LIMITS: [usize; 7] = [24, 18, 14, 11, 8, 5, 2];

impl PageContentBuilder<'_> {
    /// The box below the verdict with the obstacles and outages that qualify it, if there are any.
    pub(super) fn obstacles(&self) -> Option<LayoutBlock> {
        let (events, texts) = (self.options.events, self.texts);
        let last_of = |kinds: &[EventKind]| {
            let matching = events.iter().filter(|event| kinds.contains(&event.kind));
            matching.max_by_key(|event| event.time).map(|event| event.kind)
        };
        let has_provider_statement = |statement| self.options.provider_statements.contains(&statement);
        let mut sentences = Vec::new();
        sentences.extend(
            has_provider_statement(Statement::AnswerNotOnRecord).then(|| texts.get("obstacle-unrecorded")),
        );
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
                sentences.extend(self.undelivered_text_id().map(|id| texts.get(id)));
                sentences.extend(self.longest_outage());
                let mut text_ids: Vec<_> =
                    events.iter().filter_map(|event| event.kind.obstacle_text_id()).collect();
                text_ids.sort_unstable();
                text_ids.dedup();
                sentences.extend(text_ids.into_iter().rev().map(|id| texts.get(id)));
            }
            Verdict::Released => {
                let has_event = |kind: EventKind| events.iter().any(|event| event.kind == kind);
                let was_never_displayed = has_event(EventKind::DisplayFailed)
                    && !has_event(EventKind::Displayed)
                    && !has_provider_statement(Statement::ReadingMayBeLost);
                sentences.extend(was_never_displayed.then(|| texts.get("obstacle-display")));
            }
            Verdict::Refused => {}
        }
        (!sentences.is_empty())
            .then(|| LayoutBlock::Tinted(sentences.into_iter().map(LayoutBlock::Text).collect()))
    }

    /// The sentence for an invitation that may never have arrived, so that its recipient does not seem to have ignored it.
    fn undelivered_text_id(&self) -> Option<&'static str> {
        use EventKind as Kind;
        let events = self.options.events;
        // An invitation that arrives after the mail's end gives its recipient no chance to answer.
        let end = self.facts.verdict?.1.min(self.facts.expires_at);
        let is_in_time = |event: &Event, kinds: &[Kind]| event.time <= end && kinds.contains(&event.kind);
        let has_in_time = |kinds: &[Kind]| events.iter().any(|event| is_in_time(event, kinds));
        let link_uses = [
            Kind::CodeSent,
            Kind::SmsCodeSent,
            Kind::Authenticated,
            Kind::ChoseToAccept,
            Kind::ChoseToDecline,
        ];
        if self.outcome_text_id() == "undeliverable" || has_in_time(&link_uses) {
            return None;
        }
        let was_accepted = has_in_time(&[Kind::ServerAccepted]);
        let reports = events.iter().filter_map(|event| {
            let text_id = match event.kind {
                Kind::InvitationBounced => Some("obstacle-bounced"),
                Kind::InvitationDelayed if !was_accepted => Some("obstacle-delayed"),
                Kind::ProviderRefused | Kind::InvitationFiltered if !was_accepted => Some("obstacle-blocked"),
                Kind::InvitationHeld | Kind::ForwardingFailed => Some("obstacle-blocked"),
                _ if is_in_time(event, &[Kind::ServerAccepted, Kind::InvitationRelayed]) => None,
                _ => return None,
            };
            Some((event.time, text_id))
        });
        reports.max()?.1
    }

    fn longest_outage(&self) -> Option<String> {
        let outages = self.options.events.iter().filter(|event| event.kind == EventKind::Outage);
        let periods: Vec<_> = outages.filter_map(|event| Some((event.time, event.end?))).collect();
        let (from, until) = periods.iter().max_by_key(|(from, until)| until.distance(*from).millis())?;
        let sentence = self.texts.format(
            "obstacle-outage",
            &[("from", &self.format_date_time(*from)), ("until", &self.format_date_time(*until))],
        );
        Some(if periods.len() > 1 {
            format!("{sentence} {}", self.texts.get("obstacle-outages"))
        } else {
            sentence
        })
    }

    /// The timeline with at most `limit` of the provider's events.
    pub(super) fn timeline(&self, limit: usize) -> LayoutBlock {
        let (facts, texts) = (self.facts, self.texts);
        let mut events: Vec<_> = self.options.events.iter().collect();
        events.sort_by_key(|event| event.time);
        // The first event of each kind ranks highest, so that a flood of others can't hide it. Of the rest, routine
        // events rank last, and those near either end of the timeline rank first.
        let count = events.len();
        let mut seen_kinds = HashSet::new();
        let rank = |(index, event): (usize, &&Event)| {
            (!seen_kinds.insert(event.kind), event.kind.is_routine(), index.min(count - index), index)
        };
        let mut ranks: Vec<_> = events.iter().enumerate().map(rank).collect();
        ranks.sort_unstable();
        let selected_indexes: HashSet<_> = ranks.into_iter().take(limit).map(|(.., index)| index).collect();
        let selected_events = events.iter().enumerate().filter(|(index, _)| selected_indexes.contains(index));
        let mut lines: Vec<_> =
            selected_events.map(|(_, event)| (event.time, self.describe(event))).collect();
        let proved_event_text = |id: &str| texts.format("event-proved", &[("event", &texts.get(id))]);
        // A proof of posting may be later than the verdict. Then the verdict's time shows by when the mail existed.
        let posted_at =
            facts.posted_at.map(|time| facts.verdict.map_or(time, |(_, recorded_at)| time.min(recorded_at)));
        lines.extend(posted_at.map(|time| (time, proved_event_text("posted-heading"))));
        lines.extend(
            facts
                .verdict
                .map(|(_, time)| (time, proved_event_text(&format!("{}-time", self.outcome_text_id())))),
        );
        lines.sort_by_key(|(time, _)| *time);
        let mut rows = Vec::new();
        let mut last_day = String::new();
        for (time, event) in lines {
            let day = self.format_time("day", time);
            rows.extend((day != last_day).then(|| Row { name: day.clone(), value: String::new() }));
            // The time has its own column, so that a quoted SMTP reply can't imitate another event.
            rows.push(Row { name: self.format_time("clock", time), value: event });
            last_day = day;
        }
        if count > limit {
            let name = texts.get(if limit < MAX_EVENTS { "see-details" } else { "timeline" });
            rows.push(Row {
                name,
                value: texts.format("more-events", &[("count", &(count - limit).to_string())]),
            });
        }
        LayoutBlock::Timeline(rows)
    }

    fn describe(&self, event: &Event) -> String {
        let mut text = self.texts.get(event.kind.text_id());
        if let Some(end) = event.end {
            text =
                self.texts.format("event-until", &[("event", &text), ("until", &self.format_date_time(end))]);
        }
        match (&event.detail, event.kind) {
            // Not shortened: the SMTP reply may have the server's queue ID anywhere.
            (Some(detail), EventKind::ServerAccepted | EventKind::InvitationRelayed) => {
                format!("{text}: {detail}")
            }
            (Some(detail), _) => format!("{text}: {}", shortened(detail)),
            (None, _) => text,
        }
    }
}
