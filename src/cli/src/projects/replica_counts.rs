//! The numbers of replicas that `fizz scale` and `--scale` take.

use std::collections::BTreeMap;

use crate::error::CliError;

/// Parses several values of `SERVICE=REPLICAS`.
pub(crate) fn parse_scale(texts: &[String]) -> Result<BTreeMap<String, u32>, CliError> {
    let parsed = texts.iter().map(|text| {
        parse_one(text).ok_or_else(|| {
            CliError::Usage(format!("invalid scale `{text}`: use SERVICE=REPLICAS, such as web=3"))
        })
    });
    parsed.collect()
}

fn parse_one(text: &str) -> Option<(String, u32)> {
    let (name, count) = text.split_once('=')?;
    (!name.is_empty()).then_some((name.to_owned(), count.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scale_names_a_service_and_a_number() {
        let scale = parse_scale(&["web=3".into(), "db=0".into()]).unwrap();
        assert_eq!(scale, BTreeMap::from([("web".into(), 3), ("db".into(), 0)]));
        for text in ["web", "web=", "=1", "web=-1", "web=many"] {
            assert!(parse_scale(&[text.into()]).is_err(), "{text}");
        }
    }
}
