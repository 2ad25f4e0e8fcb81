//! Checks the field `ttl_ms`, which tokens, logins and silences have.

const DAY_MS: u64 = 86_400_000;

/// The longest login to the console.
pub(crate) const LOGIN_DAYS_MAX: u64 = 30;

/// What is wrong with a lifetime, in words for the users of the API and of `--ttl`.
pub(crate) fn problem(ttl_ms: u64, days_max: u64) -> Option<String> {
    if ttl_ms == 0 {
        Some("ttl_ms: the lifetime must be longer than 0".to_owned())
    } else if ttl_ms > days_max * DAY_MS {
        Some(format!("ttl_ms: the lifetime can be at most {days_max} days; choose a shorter one"))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_given_in_days() {
        assert_eq!([problem(1, 30), problem(30 * DAY_MS, 30)], [None, None]);
        assert!(problem(30 * DAY_MS + 1, 30).unwrap().contains("at most 30 days"));
        assert!(problem(0, 30).is_some());
    }
}
