//! Collects the error pages for the proxy's configuration.

/// The size of all pages. The configuration is one message of a limited size, and pages must not keep the routes from
/// reaching the proxy.
const TOTAL_BYTES_MAX: usize = 16 << 20;

/// Distinct pages.
#[derive(Debug, Default)]
pub(super) struct ErrorPages {
    pages: Vec<String>,
    total_bytes: usize,
}

impl ErrorPages {
    /// Adds a page unless it is known, and returns its index. `None` if there is no room for it.
    pub(super) fn add(&mut self, content: &[u8]) -> Option<usize> {
        if let Some(index) = self.pages.iter().position(|page| page.as_bytes() == content) {
            return Some(index);
        }
        if self.total_bytes + content.len() > TOTAL_BYTES_MAX {
            return None;
        }
        self.total_bytes += content.len();
        self.pages.push(String::from_utf8_lossy(content).into_owned());
        Some(self.pages.len() - 1)
    }

    pub(super) fn into_list(self) -> Vec<String> {
        self.pages
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_is_stored_once_and_only_while_there_is_room() {
        let mut pages = ErrorPages::default();
        let mut add = |byte: u8| pages.add(&vec![byte; TOTAL_BYTES_MAX / 2]);
        assert_eq!(b"abacb".map(&mut add), [Some(0), Some(1), Some(0), None, Some(1)]);
        assert_eq!(pages.into_list().len(), 2);
    }
}
