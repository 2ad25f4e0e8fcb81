//! Reads a person's address and groups from what a provider says about them (OpenID Connect Core 1.0, section 5.1).

use fizz_model::{EmailAddress, Identity};
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::error::Error;

/// The claims of a verified ID token, or of the UserInfo endpoint.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct Claims(Map<String, Value>);

impl Claims {
    /// The provider's id for the person.
    pub(crate) fn subject(&self) -> Option<&str> {
        self.0.get("sub")?.as_str()
    }

    /// Whether they have an address, and say if it is verified.
    pub(crate) fn has_judged_address(&self) -> bool {
        self.address().is_some() && self.is_verified().is_some()
    }

    fn address(&self) -> Option<EmailAddress> {
        self.0.get("email")?.as_str()?.parse().ok()
    }

    /// Microsoft Entra has no `email_verified`. Its `xms_edov` says that the owner of the address's domain is verified.
    /// Amazon Cognito sends `"true"`.
    fn is_verified(&self) -> Option<bool> {
        let value = self.0.get("email_verified").or_else(|| self.0.get("xms_edov"))?;
        Some(*value == true || *value == "true")
    }

    /// A name can be a path with dots, such as Keycloak's `realm_access.roles`. Some providers send a single group as a text.
    pub(crate) fn groups(&self, name: &str) -> Option<Vec<String>> {
        let nested = || {
            let (first, rest) = name.split_once('.')?;
            rest.split('.').try_fold(self.0.get(first)?, |value, key| value.get(key))
        };
        match self.0.get(name).or_else(nested)? {
            Value::String(group) => Some(vec![group.clone()]),
            Value::Array(groups) => {
                Some(groups.iter().filter_map(Value::as_str).map(str::to_owned).collect())
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_) => None,
        }
    }
}

/// The person whom the claims describe. Those of the ID token come first. An address counts as verified only if the same
/// claims say so, as the two sources may have different addresses.
pub(crate) fn identity(
    of_token: &Claims,
    of_user_info: &Claims,
    groups_claim: &str,
) -> Result<Identity, Error> {
    let sources = [of_token, of_user_info];
    let judged = sources.iter().find_map(|claims| claims.address().zip(claims.is_verified()));
    let unjudged = || sources.iter().find_map(|claims| Some((claims.address()?, false)));
    let (address, is_verified) = judged.or_else(unjudged).ok_or(Error::NoAddress)?;
    if !is_verified {
        return Err(Error::Unverified(address));
    }
    let groups = sources.iter().find_map(|claims| claims.groups(groups_claim));
    Ok(Identity { address, groups: groups.unwrap_or_default() })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The address and the groups, or the error.
    fn read(of_token: Value, of_user_info: Value, groups_claim: &str) -> String {
        let [of_token, of_user_info] =
            [of_token, of_user_info].map(|claims| serde_json::from_value(claims).unwrap());
        match identity(&of_token, &of_user_info, groups_claim) {
            Ok(Identity { address, groups }) => format!("{address} {}", groups.join("|")),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn the_claims_of_common_providers_are_understood() {
        let google = json!({"email": "Ada@shop.test", "email_verified": true, "hd": "shop.test"});
        assert_eq!(read(google, json!({}), "hd"), "ada@shop.test shop.test");
        let entra = json!({"email": "a@b", "xms_edov": true, "groups": ["0760b6cf-170e", "7"]});
        assert_eq!(read(entra, json!({}), "groups"), "a@b 0760b6cf-170e|7");
        let keycloak = json!({"email": "a@b", "email_verified": true, "groups": ["/shop/web"],
            "realm_access": {"roles": ["developer"]}});
        assert_eq!(read(keycloak.clone(), json!({}), "groups"), "a@b /shop/web");
        assert_eq!(read(keycloak, json!({}), "realm_access.roles"), "a@b developer");
        let texts =
            json!({"email": "a@b", "email_verified": "true", "https://a.test/groups": "x,y"});
        assert_eq!(read(texts, json!({}), "https://a.test/groups"), "a@b x,y");
    }

    #[test]
    fn an_address_is_verified_only_by_its_own_claims() {
        let verified = || json!({"email": "a@b", "email_verified": true});
        for (of_token, of_user_info) in [
            (json!({"email": "a@b"}), json!({})),
            (json!({"email": "a@b", "email_verified": "false"}), json!({})),
            (json!({"email": "a@b", "email_verified": null}), json!({})),
            (json!({"email": "a@b", "xms_edov": false}), json!({})),
            (json!({"email": "a@b", "email_verified": false, "xms_edov": true}), json!({})),
            (json!({"email": "a@b", "email_verified": false}), verified()),
            (json!({"email": "a@b"}), json!({"email_verified": true})),
            (json!({"email_verified": true}), json!({"email": "a@b"})),
        ] {
            let result = read(of_token.clone(), of_user_info, "groups");
            assert!(result.contains("has not verified the address a@b"), "{of_token}: {result}");
        }
        assert_eq!(read(json!({"email": "other@b"}), verified(), "groups"), "a@b ");
        let without_address = json!({"preferred_username": "a@b", "email_verified": true});
        assert_eq!(read(without_address, json!({}), "groups"), Error::NoAddress.to_string());
    }
}
