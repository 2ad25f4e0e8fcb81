//! Access to the API from other machines. [`find_grant`] authenticates an access token, [`authorize`] checks whether
//! the token's grant covers a request, and the cluster's certificate [`Authority`] issues the certificates by which
//! clients authenticate the nodes.

mod authority;
mod authorization;
mod logins;
mod mappings;

pub use authority::{Authority, ServerName, Validity, private_key_info};
pub use authorization::{Denied, InvalidToken, Target, authorize, find_grant};
pub use logins::{
    RefusedByConsole, check_console, find_login, is_login_valid, is_provider_login_valid,
    login_grant, person_of, valid_logins,
};
pub use mappings::{MappedAccess, mapped_access};
