//! Decodes `x-fizz.auto_update` of a service.

use fizz_model::{
    Schedule, TimeZone,
    spec::{AutoUpdateSpec, ImageSeries, UpdateTrack},
};

use super::keys::mapping_with_keys;
use crate::decode::{cursor::Cursor, text};

pub(super) fn decode(service: &Cursor<'_>) -> Option<AutoUpdateSpec> {
    let x_fizz = service.key("x-fizz");
    let cursor = x_fizz.key("auto_update");
    let cursor =
        mapping_with_keys(&cursor, &["action", "min_age", "schedule", "time_zone", "track"]);
    if !cursor.is_set() {
        return None;
    }
    let tracks = [
        ("digest", UpdateTrack::Digest),
        ("patch", UpdateTrack::Patch),
        ("minor", UpdateTrack::Minor),
    ];
    let track = cursor.key("track").keyword(&tracks).unwrap_or(UpdateTrack::Digest);
    if service.key("build").is_set() {
        cursor.error("follows a registry, but the service has `build`; remove one of them");
    } else if let Some(Err(why)) =
        service.key("image").text().map(|image| ImageSeries::of(image, track))
    {
        cursor.error(why);
    }
    let schedule = cursor.key("schedule");
    let schedule = schedule
        .text()
        .and_then(|text| text.parse::<Schedule>().map_err(|why| schedule.error(why)).ok());
    let time_zone = cursor
        .key("time_zone")
        .parse("an IANA time zone such as `Europe/Berlin`", |text| text.parse().ok());
    Some(AutoUpdateSpec {
        track,
        min_age: cursor
            .key("min_age")
            .parse("a duration such as `12h` or `3d`", text::duration)
            .unwrap_or_default(),
        schedule: schedule.map(|schedule| (schedule, time_zone.unwrap_or_else(TimeZone::utc))),
        deploys: cursor
            .key("action")
            .keyword(&[("deploy", true), ("notify", false)])
            .unwrap_or(true),
    })
}
