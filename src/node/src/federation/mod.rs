//! Federation with other clusters: the records of neighbours and gateways, and what follows from them.

pub(crate) mod events;
pub(crate) mod requests;
pub(crate) mod view;
