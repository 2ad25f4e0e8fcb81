//! Requests to the other members of the cluster. [`proxy`] forwards a request to one of them, [`fan_out`] asks several,
//! and both use the [`client`].

pub(crate) mod awaited_writes;
pub(crate) mod client;
pub(crate) mod fan_out;
pub(crate) mod proxy;
pub(crate) mod responder;
pub(crate) mod stored_images;
