//! Tables like those of `docker`: aligned columns without borders, with three spaces between them.

use comfy_table::{ContentArrangement, Table, presets};

/// The number of spaces between columns.
const GAP: u16 = 3;

/// Formats rows below their headings, without trailing spaces and without a line break at the end.
#[must_use]
pub(crate) fn columns<const N: usize>(
    headings: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let rows = rows.into_iter().map(Vec::from);
    table(headings.iter().map(|heading| (*heading).to_owned()).collect(), rows)
}

/// Formats rows whose number of columns is known only at run time.
#[must_use]
pub(crate) fn table(headings: Vec<String>, rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(headings);
    for row in rows {
        // A line break would break the table, and an escape sequence would control the terminal.
        table.add_row(row.iter().map(|cell| cell.replace(char::is_control, " ")));
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, GAP));
    }
    let text = table.to_string();
    text.lines().map(str::trim_end).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_aligned_with_any_characters_in_them() {
        let rows = [["web".into(), "2\n3\u{1b}".into()], ["größer-名".into(), String::new()]];
        let text = columns(["NAME", "N"], rows);
        assert_eq!(text, "NAME        N\nweb         2 3\ngrößer-名");
        assert_eq!(columns(["NAME", "N"], []), "NAME   N");
    }
}
