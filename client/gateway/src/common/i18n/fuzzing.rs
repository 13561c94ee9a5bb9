//! Fuzzes the wording of dates, which a mail's header and its calendar invitations can set to anything.

use fairpost::Timestamp;
use fairpost_hostile::{Target, run};
use fairpost_mime::mail_viewer::Texts;
use jiff::tz::TimeZone;
use time::Date;

use super::Catalog;

#[test]
fn dates() {
    let catalog = Catalog::open(None, "en").unwrap();
    let zones = ["Pacific/Kiritimati", "America/Los_Angeles"].map(|name| TimeZone::get(name).unwrap());
    let target = Target::lenient("dates-in-words", move |bytes| {
        let number = bytes.iter().take(5).rev().fold(0, |number: u64, byte| (number << 8) | u64::from(*byte));
        let day = Date::from_julian_day(((number as i32) << 8) >> 8).unwrap_or(Date::MIN);
        for (texts, zone) in catalog.iter().zip(zones.iter().cycle()) {
            let texts = texts.in_zone(zone);
            assert!(Texts::day(&texts, day).contains(&day.year().to_string()));
            assert!(Timestamp::from_seconds(number).is_none_or(|at| !Texts::date(&texts, at).is_empty()));
        }
    });
    let [first, last] = [Date::MIN, Date::MAX].map(|day| i64::from(day.to_julian_day()));
    let seeds = [0, first, last, 1_798_121_100, 253_402_300_799];
    run(vec![seeds.iter().fold(target, |target, seed| target.seed(seed.to_le_bytes())).slow()]);
}
