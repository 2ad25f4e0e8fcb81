//! Cron schedules in the format of crontab(5), and their ticks: the minutes at which runs are due.
//!
//! A schedule uses local time. When daylight saving time skips an hour, its runs are delayed by the length of the gap;
//! when it repeats an hour, its runs happen the first time only. With `*` or `*/n` as hours the schedule follows
//! elapsed time: a skipped hour has no run, and a repeated hour has two.
//!
//! The container of a scheduled run has its tick as its [`Slot`].

use std::{fmt, str::FromStr};

use jiff::{
    Timestamp, ToSpan,
    civil::{Date, DateTime},
    tz::{self, AmbiguousOffset},
};

use super::{Slot, WallTime};

/// A tick of a schedule, in minutes since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScheduledTime(pub u32);

/// A time zone of the IANA database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimeZone(tz::TimeZone);

/// A cron schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    text: String,
    /// The minutes at which it has ticks. Each of these numbers is a bit set.
    minutes: u64,
    hours: u64,
    dates: u64,
    months: u64,
    weekdays: u64,
    /// Whether a day must match `dates` or `weekdays`, instead of both. True if both fields are restricted.
    matches_either_day: bool,
    /// Whether ticks follow elapsed time when daylight saving time changes the clock. True if the hour field starts
    /// with `*`.
    follows_elapsed_time: bool,
}

/// The lowest slot that is a tick, in the year 1989. The slots of replicas are lower.
const TICK_MIN: u32 = 10_000_000;
const MINUTE_MILLIS: u64 = 60_000;
/// The number of days that are searched for a tick. There can be eight years between two leap days.
const SEARCH_DAYS_MAX: usize = 9 * 366;
/// More hours than a clock is set forward or back at once.
const CLOCK_CHANGE_HOURS: usize = 3;

impl ScheduledTime {
    /// The minute of a time.
    #[must_use]
    pub fn from_time(time: WallTime) -> Self {
        Self(u32::try_from(time.0 / MINUTE_MILLIS).unwrap_or(u32::MAX))
    }

    /// The start of the minute.
    #[must_use]
    pub fn time(self) -> WallTime {
        WallTime(u64::from(self.0) * MINUTE_MILLIS)
    }

    /// The tick of a run, from the run's slot. `None`: the slot is that of a replica.
    #[must_use]
    pub fn from_slot(slot: Slot) -> Option<Self> {
        (slot.0 >= TICK_MIN).then_some(Self(slot.0))
    }

    /// The slot of the tick's run.
    #[must_use]
    pub fn slot(self) -> Slot {
        Slot(self.0)
    }

    fn timestamp(self) -> Timestamp {
        Timestamp::from_second(i64::from(self.0) * 60).unwrap_or(Timestamp::MAX)
    }
}

impl TimeZone {
    /// Coordinated universal time.
    #[must_use]
    pub fn utc() -> Self {
        Self(tz::TimeZone::UTC)
    }

    /// The local time, to the minute: `2026-01-02 13:23`.
    #[must_use]
    pub fn local_time(&self, time: WallTime) -> String {
        self.0
            .to_datetime(ScheduledTime::from_time(time).timestamp())
            .strftime("%Y-%m-%d %H:%M")
            .to_string()
    }
}

impl fmt::Display for TimeZone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.iana_name().unwrap_or("UTC"))
    }
}

impl FromStr for TimeZone {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        tz::TimeZone::get(text).map(Self).map_err(|error| error.to_string())
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl FromStr for Schedule {
    type Err = String;

    /// Parses a schedule. The error names the invalid field.
    fn from_str(text: &str) -> Result<Self, String> {
        let nickname = NICKNAMES.iter().find(|(nickname, _)| *nickname == text);
        let expression = match nickname {
            Some((_, expression)) => expression,
            None if text.starts_with('@') => {
                let nicknames: Vec<&str> =
                    NICKNAMES.iter().map(|(nickname, _)| *nickname).collect();
                return Err(format!("`{text}` is not a schedule; use {}", nicknames.join(", ")));
            }
            None => text,
        };
        let fields: Vec<&str> = expression.split_whitespace().collect();
        let [_, hour_field, date_field, _, weekday_field] = fields[..] else {
            return Err(format!(
                "`{text}` has {} fields; a schedule has five: minute hour day month weekday",
                fields.len()
            ));
        };
        let mut sets = [0_u64; 5];
        for ((text, field), set) in fields.iter().zip(&FIELDS).zip(&mut sets) {
            *set = field.parse(text)?;
        }
        let [minutes, hours, dates, months, weekdays] = sets;
        let has_valid_date = (1..=12_u8).filter(|month| contains(months, *month)).any(|month| {
            let last = MONTH_DAYS[usize::from(month - 1)];
            (1..=last).any(|date| contains(dates, date))
        });
        // If weekdays are restricted, too, one of them is enough for a tick.
        if !has_valid_date && !date_field.starts_with('*') && weekday_field.starts_with('*') {
            return Err(format!("`{text}` never occurs: none of its months has that day"));
        }
        Ok(Self {
            text: text.to_owned(),
            minutes,
            hours,
            dates,
            months,
            // Both 0 and 7 are Sunday.
            weekdays: weekdays | weekdays >> 7 & 1,
            matches_either_day: !date_field.starts_with('*') && !weekday_field.starts_with('*'),
            follows_elapsed_time: hour_field.starts_with('*'),
        })
    }
}

impl Schedule {
    /// The first tick after a minute.
    #[must_use]
    pub fn next_after(&self, zone: &TimeZone, after: ScheduledTime) -> Option<ScheduledTime> {
        let start_offset = -i64::try_from(CLOCK_CHANGE_HOURS).unwrap_or(0);
        self.nearest_tick(
            zone,
            after,
            start_offset,
            Self::next_hour,
            |tick| after < tick,
            |a, b| a < b,
        )
    }

    /// The last tick until a minute, including that minute.
    #[must_use]
    pub fn last_until(&self, zone: &TimeZone, until: ScheduledTime) -> Option<ScheduledTime> {
        let start_offset = i64::try_from(CLOCK_CHANGE_HOURS).unwrap_or(0);
        self.nearest_tick(
            zone,
            until,
            start_offset,
            Self::previous_hour,
            |tick| tick <= until,
            |a, b| b < a,
        )
    }

    /// The next hour, or the first one of the next day.
    fn next_hour(time: DateTime, skips_day: bool) -> Option<DateTime> {
        if skips_day {
            Some(time.date().tomorrow().ok()?.at(0, 0, 0, 0))
        } else {
            time.checked_add(1.hour()).ok()
        }
    }

    /// The previous hour, or the last one of the previous day.
    fn previous_hour(time: DateTime, skips_day: bool) -> Option<DateTime> {
        if skips_day {
            Some(time.date().yesterday().ok()?.at(23, 0, 0, 0))
        } else {
            time.checked_sub(1.hour()).ok()
        }
    }

    /// The tick nearest to `origin` of those for which `is_in_range` holds.
    ///
    /// It searches the hours of local time, from `start_offset` hours after `origin`. `step` returns the next hour to
    /// search, in this day or in the next one. Once a tick is found, a few more hours are searched: where the clock is
    /// set, a later hour of local time can be the earlier one.
    fn nearest_tick(
        &self,
        zone: &TimeZone,
        origin: ScheduledTime,
        start_offset: i64,
        step: impl Fn(DateTime, bool) -> Option<DateTime>,
        is_in_range: impl Fn(ScheduledTime) -> bool,
        is_nearer: impl Fn(ScheduledTime, ScheduledTime) -> bool,
    ) -> Option<ScheduledTime> {
        let start = zone.0.to_datetime(origin.timestamp());
        let mut hour =
            start.date().at(start.hour(), 0, 0, 0).checked_add(start_offset.hours()).ok()?;
        let mut nearest = None;
        let mut days = 0;
        let mut extra_hours_left = CLOCK_CHANGE_HOURS;
        while days < SEARCH_DAYS_MAX {
            let has_ticks = self.has_ticks_on(hour.date());
            if has_ticks && contains(self.hours, to_u8(hour.hour())) {
                for tick in self.ticks_in(zone, hour).into_iter().filter(|tick| is_in_range(*tick))
                {
                    if nearest.is_none_or(|nearest| is_nearer(tick, nearest)) {
                        nearest = Some(tick);
                    }
                }
            }
            if nearest.is_some() {
                if extra_hours_left == 0 {
                    return nearest;
                }
                extra_hours_left -= 1;
            }
            let date = hour.date();
            hour = step(hour, !has_ticks && nearest.is_none())?;
            days += usize::from(hour.date() != date);
        }
        nearest
    }

    fn has_ticks_on(&self, date: Date) -> bool {
        let month_matches = contains(self.months, to_u8(date.month()));
        let date_matches = contains(self.dates, to_u8(date.day()));
        let weekday_matches =
            contains(self.weekdays, to_u8(date.weekday().to_sunday_zero_offset()));
        month_matches
            && if self.matches_either_day {
                date_matches || weekday_matches
            } else {
                date_matches && weekday_matches
            }
    }

    /// The ticks in an hour of local time.
    fn ticks_in(&self, zone: &TimeZone, hour: DateTime) -> Vec<ScheduledTime> {
        let mut ticks = vec![];
        for minute in (0..60_i8).filter(|minute| contains(self.minutes, to_u8(*minute))) {
            let local_time = hour.date().at(hour.hour(), minute, 0, 0);
            let offset = zone.0.to_ambiguous_timestamp(local_time).offset();
            let (first, second) = match offset {
                AmbiguousOffset::Unambiguous { offset } => (Some(offset), None),
                // With the offset before the gap, the run is delayed by the length of the gap.
                AmbiguousOffset::Gap { before, .. } => {
                    ((!self.follows_elapsed_time).then_some(before), None)
                }
                AmbiguousOffset::Fold { before, after } => {
                    (Some(before), self.follows_elapsed_time.then_some(after))
                }
            };
            let offsets = [first, second].into_iter().flatten();
            ticks.extend(
                offsets.filter_map(|offset| offset.to_timestamp(local_time).ok()).filter_map(
                    |timestamp| u32::try_from(timestamp.as_second() / 60).ok().map(ScheduledTime),
                ),
            );
        }
        ticks
    }
}

/// Whether a bit set has a value.
fn contains(set: u64, value: u8) -> bool {
    set >> value & 1 == 1
}

/// Converts a month, date, hour or minute of `jiff`, which are never negative.
fn to_u8(value: i8) -> u8 {
    value.unsigned_abs()
}

/// A field of a schedule.
struct Field {
    name: &'static str,
    min: u8,
    max: u8,
    /// The names of its values, from `min` on.
    value_names: &'static [&'static str],
}

const FIELDS: [Field; 5] = [
    Field { name: "minute", min: 0, max: 59, value_names: &[] },
    Field { name: "hour", min: 0, max: 23, value_names: &[] },
    Field { name: "day of the month", min: 1, max: 31, value_names: &[] },
    Field {
        name: "month",
        min: 1,
        max: 12,
        value_names: &[
            "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec",
        ],
    },
    // 0 and 7 are both Sunday.
    Field {
        name: "day of the week",
        min: 0,
        max: 7,
        value_names: &["sun", "mon", "tue", "wed", "thu", "fri", "sat"],
    },
];

/// The nicknames of crontab(5), with their schedules.
const NICKNAMES: [(&str, &str); 7] = [
    ("@yearly", "0 0 1 1 *"),
    ("@annually", "0 0 1 1 *"),
    ("@monthly", "0 0 1 * *"),
    ("@weekly", "0 0 * * 0"),
    ("@daily", "0 0 * * *"),
    ("@midnight", "0 0 * * *"),
    ("@hourly", "0 * * * *"),
];

/// The maximum number of days of each month.
const MONTH_DAYS: [u8; 12] = [31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];

impl Field {
    /// Parses a list of ranges into the bit set of its values.
    fn parse(&self, text: &str) -> Result<u64, String> {
        text.split(',').try_fold(0, |set, range| Ok(set | self.parse_range(range)?))
    }

    /// Parses `*`, `a` or `a-b`. `*` and `a-b` may have a step, as in `*/n`.
    fn parse_range(&self, text: &str) -> Result<u64, String> {
        let (range, step) = match text.split_once('/') {
            None => (text, 1),
            Some((range, step)) => {
                let step = step.parse().ok().filter(|step| (1..=self.max).contains(step));
                (range, step.ok_or_else(|| self.error(text))?)
            }
        };
        let (first, last) = match range.split_once('-') {
            None if range == "*" => (self.min, self.max),
            None if range == text => (self.parse_value(range)?, self.parse_value(range)?),
            None => return Err(self.error(text)),
            Some((first, last)) => (self.parse_value(first)?, self.parse_value(last)?),
        };
        if first > last {
            return Err(self.error(text));
        }
        Ok((first..=last).step_by(step.into()).fold(0, |set, value| set | 1 << value))
    }

    fn parse_value(&self, text: &str) -> Result<u8, String> {
        let lower_case = text.to_ascii_lowercase();
        let named = (self.min..).zip(self.value_names).find(|(_, name)| **name == lower_case);
        let is_number = text.bytes().all(|b| b.is_ascii_digit());
        let number =
            || text.parse().ok().filter(|value| is_number && (self.min..=self.max).contains(value));
        named.map(|(value, _)| value).or_else(number).ok_or_else(|| self.error(text))
    }

    /// The message for an invalid value or range.
    fn error(&self, text: &str) -> String {
        let Self { name, min, max, value_names } = self;
        let names = match value_names {
            [first, .., last] => format!(" or {first} to {last}"),
            _ => String::new(),
        };
        format!(
            "`{text}` is not a valid {name}; use {min} to {max}{names}, `*`, ranges `a-b`, steps `*/n` \
             and lists `a,b`"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str) -> Result<(), String> {
        text.parse::<Schedule>().map(|_| ())
    }

    fn tick(utc: &str) -> ScheduledTime {
        let timestamp: Timestamp = format!("{utc}Z").parse().unwrap();
        ScheduledTime(u32::try_from(timestamp.as_second() / 60).unwrap())
    }

    /// The next ticks in local time, each as day, hour and minute.
    fn next_ticks(schedule: &str, zone: &str, after: &str, count: usize) -> Vec<String> {
        let schedule: Schedule = schedule.parse().unwrap();
        let zone: TimeZone = zone.parse().unwrap();
        let mut last = tick(after);
        let mut local_times = vec![];
        for _ in 0..count {
            let next = schedule.next_after(&zone, last).unwrap();
            assert_eq!(schedule.last_until(&zone, next), Some(next));
            assert_eq!(
                schedule.last_until(&zone, ScheduledTime(next.0 - 1)).filter(|tick| *tick > last),
                None
            );
            last = next;
            local_times.push(zone.0.to_datetime(last.timestamp()).strftime("%d %H:%M").to_string());
        }
        local_times
    }

    #[test]
    fn the_next_ticks_match_all_fields() {
        let utc = |schedule, count| next_ticks(schedule, "UTC", "2026-02-27T23:58:00", count);
        assert_eq!(utc("* * * * *", 3), ["27 23:59", "28 00:00", "28 00:01"]);
        assert_eq!(utc("*/20 */12 * * *", 4), ["28 00:00", "28 00:20", "28 00:40", "28 12:00"]);
        assert_eq!(utc("30 4 1,15 * *", 3), ["01 04:30", "15 04:30", "01 04:30"]);
        // The 2nd of March 2026 is a Monday.
        assert_eq!(utc("0 9 * mar mon-tue", 3), ["02 09:00", "03 09:00", "09 09:00"]);
        assert_eq!(utc("0 9 4 mar 7", 3), ["01 09:00", "04 09:00", "08 09:00"]);
        assert_eq!(utc("@weekly", 2), ["01 00:00", "08 00:00"]);
        assert_eq!(utc("@hourly", 2), ["28 00:00", "28 01:00"]);
        assert_eq!(utc("@monthly", 2), ["01 00:00", "01 00:00"]);
        assert_eq!(next_ticks("0 0 29 2 *", "UTC", "2096-03-01T00:00:00", 1), ["29 00:00"]);
    }

    #[test]
    fn a_skipped_time_is_delayed_and_a_repeated_time_has_one_tick() {
        let spring =
            |schedule, count| next_ticks(schedule, "Europe/Berlin", "2026-03-28T12:00:00", count);
        assert_eq!(spring("30 2 * * *", 2), ["29 03:30", "30 02:30"]);
        assert_eq!(spring("0 2,3 * * *", 3), ["29 03:00", "30 02:00", "30 03:00"]);
        let autumn =
            |schedule, count| next_ticks(schedule, "Europe/Berlin", "2026-10-24T22:30:00", count);
        assert_eq!(autumn("30 2 * * *", 2), ["25 02:30", "26 02:30"]);
        assert_eq!(autumn("0 2,3 * * *", 3), ["25 02:00", "25 03:00", "26 02:00"]);
    }

    #[test]
    fn a_schedule_with_any_hour_follows_elapsed_time() {
        let spring = next_ticks("0 * * * *", "Europe/Berlin", "2026-03-29T00:00:00", 3);
        assert_eq!(spring, ["29 03:00", "29 04:00", "29 05:00"]);
        let autumn = next_ticks("30 * * * *", "Europe/Berlin", "2026-10-24T23:00:00", 4);
        assert_eq!(autumn, ["25 01:30", "25 02:30", "25 02:30", "25 03:30"]);
        // Lord Howe Island sets its clocks by half an hour.
        let half_hour = next_ticks("15 */1 * * *", "Australia/Lord_Howe", "2026-04-04T13:30:00", 3);
        assert_eq!(half_hour, ["05 01:15", "05 02:15", "05 03:15"]);
    }

    #[test]
    fn only_iana_time_zones_are_accepted() {
        for zone in ["UTC", "Europe/Berlin", "America/Argentina/Buenos_Aires", "Etc/GMT+3"] {
            assert!(zone.parse::<TimeZone>().is_ok(), "{zone}");
        }
        for invalid in ["", "../etc", "Europe/Nowhere", "CET-1CEST", "/etc/localtime"] {
            assert!(invalid.parse::<TimeZone>().is_err(), "{invalid}");
        }
    }

    #[test]
    fn the_slot_of_a_replica_is_no_tick() {
        assert_eq!(ScheduledTime::from_slot(Slot(10_000)), None);
        let now = ScheduledTime::from_time(WallTime(1_790_000_000_000));
        assert_eq!(ScheduledTime::from_slot(now.slot()), Some(now));
    }

    #[test]
    fn schedules_of_crontab_are_accepted() {
        for schedule in [
            "* * * * *",
            "*/5 0-6/2 1,15 jan-mar MON-FRI",
            "0 0 29 2 *",
            "0 0 31 2 mon",
            "59 23 31 12 7",
            "@daily",
            "0  4\t* * sun",
        ] {
            assert_eq!(check(schedule), Ok(()), "{schedule}");
        }
    }

    #[test]
    fn the_error_for_an_invalid_schedule_names_the_field() {
        for (schedule, message) in [
            ("* * * *", "has 4 fields"),
            ("60 * * * *", "`60` is not a valid minute; use 0 to 59"),
            ("* 24 * * *", "`24` is not a valid hour"),
            ("* * 0 * *", "`0` is not a valid day of the month"),
            ("* * * foo *", "`foo` is not a valid month; use 1 to 12 or jan to dec"),
            ("* * * * 8", "`8` is not a valid day of the week"),
            ("30-10 * * * *", "`30-10` is not a valid minute"),
            ("*/0 * * * *", "`*/0` is not a valid minute"),
            ("5/10 * * * *", "`5/10` is not a valid minute"),
            ("1,,2 * * * *", "`` is not a valid minute"),
            ("+5 * * * *", "`+5` is not a valid minute"),
            ("0 0 30 2 *", "never occurs"),
            ("0 0 31 feb,apr *", "never occurs"),
            ("@reboot", "`@reboot` is not a schedule; use @yearly"),
            ("", "has 0 fields"),
        ] {
            let error = check(schedule).unwrap_err();
            assert!(error.contains(message), "{schedule}: {error}");
        }
    }
}
