//! Past events.

use std::collections::BTreeMap;

use axum::{Json, extract::State, http::HeaderMap};
use fizz_history::Selection;
use fizz_wire::{Event, EventPage};

use super::query::{HistoryQuery, PAGE_LENGTH, gather, member_path};
use crate::{
    app::App, events::LogEntry, extract::QueryParams, members::fan_out::Scope, problem::ApiResult,
    routes::events::is_visible,
};

pub(super) const PATH: &str = "/v1/history/events";

/// Equal events of different nodes that are at most this far apart report the same change.
const SAME_CHANGE_MS: u64 = 30_000;

pub(super) async fn list(
    State(app): State<App>,
    scope: Scope,
    QueryParams(query): QueryParams<HistoryQuery>,
) -> ApiResult<(HeaderMap, Json<EventPage>)> {
    let selection = query.selection(&app)?;
    let last_id = app.backend.events.last();
    let own = async {
        let page = app.backend.history.events(selection.clone(), PAGE_LENGTH).await?;
        Ok(EventPage { events: page.items, next_ms: page.next.map(|time| time.0), last_id })
    };
    let (pages, warnings) = gather(&app, scope, &member_path(PATH, &selection), own).await?;
    let next_ms = pages.iter().filter_map(|page| page.next_ms).min();
    let mut events: Vec<Event> = pages.into_iter().flat_map(|page| page.events).collect();
    events.retain(|event| next_ms.is_none_or(|next| event.at_ms < next) && is_visible(&app, event));
    if scope == Scope::Cluster {
        let view = app.backend.view();
        let me = view.name_of(view.me);
        let recent = recent_events(&app, &selection, &me).into_iter();
        events.extend(recent.filter(|event| next_ms.is_none_or(|next| event.at_ms < next)));
        events = without_repetitions(events);
        // The client gets these from the stream.
        let newer = last_id + 1..=app.backend.events.last();
        events
            .retain(|event| event.recorded_by.as_ref() != Some(&me) || !newer.contains(&event.id));
    }
    Ok((warnings, Json(EventPage { events, next_ms, last_id })))
}

/// The events in this node's memory. They include those that the history does not keep.
fn recent_events(app: &App, selection: &Selection, me: &str) -> Vec<Event> {
    let mut subscription = app.backend.events.subscribe(Some(0));
    let events = std::iter::from_fn(|| subscription.try_next()).filter_map(|entry| match entry {
        LogEntry::Event(event) => Some(event),
        LogEntry::Gap(_) => None,
    });
    let selected = events.filter(|event| {
        (selection.since.0..=selection.until.0).contains(&event.at_ms)
            && selection.includes(event.project.as_deref(), event.service.as_deref())
            && is_visible(app, event)
    });
    selected
        .map(|event| Event { recorded_by: Some(me.to_owned()), ..Event::clone(&event) })
        .collect()
}

/// Sorts events, and keeps the first report of each change. A change that one node reports twice has happened twice.
fn without_repetitions(mut events: Vec<Event>) -> Vec<Event> {
    events.sort_by(|a, b| (a.at_ms, &a.recorded_by, a.id).cmp(&(b.at_ms, &b.recorded_by, b.id)));
    events.dedup_by(|a, b| (a.at_ms, &a.recorded_by, a.id) == (b.at_ms, &b.recorded_by, b.id));
    // For each change: when it was first reported, and by which nodes.
    let mut changes: BTreeMap<_, Vec<(u64, Vec<_>)>> = BTreeMap::new();
    let mut is_new = Vec::new();
    for event in &events {
        let subject = [&event.project, &event.service, &event.container, &event.name, &event.state];
        let reports = changes.entry((event.kind.as_str(), subject)).or_default();
        let node = &event.recorded_by;
        reports.retain(|(at_ms, _)| event.at_ms - at_ms <= SAME_CHANGE_MS);
        if let Some((_, nodes)) = reports.iter_mut().find(|(_, nodes)| !nodes.contains(&node)) {
            nodes.push(node);
            is_new.push(false);
        } else {
            reports.push((event.at_ms, vec![node]));
            is_new.push(true);
        }
    }
    events.into_iter().zip(is_new).filter_map(|(event, is_new)| is_new.then_some(event)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event((node, at_ms, state): (&str, u64, &str)) -> Event {
        Event {
            id: at_ms,
            at_ms,
            state: Some(state.into()),
            recorded_by: Some(node.into()),
            ..Event::default()
        }
    }

    #[test]
    fn each_change_appears_once_however_many_nodes_report_it() {
        let reports = [
            ("a", 1, "down"),
            ("a", 1, "down"),
            ("a", 2, "up"),
            ("a", 3, "down"),
            ("b", 4, "down"),
            ("b", 5, "up"),
            ("b", 6, "down"),
            ("c", 90_000, "down"),
        ];
        let kept = without_repetitions(reports.map(event).into());
        assert_eq!(Vec::from_iter(kept.iter().map(|event| event.at_ms)), [1, 2, 3, 90_000]);
    }
}
