//! Errors with their causes, as text.

use std::error::Error;

/// An error with all its causes, in one line. The outermost error alone often names only the operation. A cause whose
/// text is there already is not repeated.
#[must_use]
pub fn with_causes(error: &dyn Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| (*cause).source());
    causes.map(ToString::to_string).fold(error.to_string(), |text, cause| {
        if text.contains(&cause) { text } else { format!("{text}: {cause}") }
    })
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("{0}")]
    struct Failed(&'static str, #[source] io::Error);

    #[test]
    fn each_cause_is_named_once() {
        let refused = Failed("connect: refused", io::Error::other("refused"));
        let error = Failed("pull", io::Error::other(refused));
        assert_eq!(with_causes(&error), "pull: connect: refused");
    }
}
