//! The text of a notification, for people.

use fizz_model::counted;
use fizz_wire::{Alert, AlertSeverity, Notification};

/// The first line of a message.
pub(crate) fn title(notification: &Notification) -> String {
    let problems = |count: usize| counted(count, "problem");
    let summary = match (notification.firing.len(), notification.resolved.len()) {
        (0, 0) => "test message".to_owned(),
        (0, resolved) => format!("{} resolved", problems(resolved)),
        (firing, 0) => problems(firing),
        (firing, resolved) => format!("{}, {resolved} resolved", problems(firing)),
    };
    one_line(&format!("Fizz cluster {}: {summary}", notification.cluster))
}

/// The paragraphs after the title.
pub(crate) fn paragraphs(notification: &Notification) -> Vec<String> {
    let firing = notification.firing.iter().map(|alert| {
        let label = if alert.severity == AlertSeverity::Critical { "CRITICAL" } else { "WARNING" };
        let [title, cause, hint] =
            [&alert.title, &alert.cause, &alert.hint].map(|text| one_line(text));
        format!("{label}: {title}\nCause: {cause}\nNext: {hint}")
    });
    let resolved = notification
        .resolved
        .iter()
        .map(|alert: &Alert| format!("RESOLVED: {}", one_line(&alert.title)));
    let all: Vec<String> = firing.chain(resolved).collect();
    if all.is_empty() {
        vec![format!("Node {} can send notifications to this channel.", notification.node)]
    } else {
        all
    }
}

/// Escapes and joins as many whole paragraphs as fit into `bytes_max`, and says how many are left out. A limit in bytes
/// also holds for services that count characters.
pub(crate) fn fit(
    paragraphs: &[String],
    escape: impl Fn(&str) -> String,
    bytes_max: usize,
) -> String {
    let rest = |count: usize| escape(&format!("{count} more: run `fizz status`"));
    let mut text = String::new();
    for (index, paragraph) in paragraphs.iter().enumerate() {
        let escaped = escape(paragraph);
        let remaining = paragraphs.len() - index;
        let reserved = if remaining == 1 { 0 } else { "\n\n".len() + rest(remaining).len() };
        if text.len() + escaped.len() + reserved > bytes_max {
            return text + &rest(remaining);
        }
        text.push_str(&escaped);
        if remaining > 1 {
            text.push_str("\n\n");
        }
    }
    text
}

/// Replaces control characters, so that a container's output can't pass for another alert.
fn one_line(text: &str) -> String {
    text.replace(|c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}'), " ")
}
