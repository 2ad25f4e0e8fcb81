//! The link between two federated clusters, without input or output. `docs/protocol/federation.md` specifies it.
//!
//! The cluster that made the [`Invitation`] is the *host*, and accepts connections. The other is the *guest*, and dials
//! them. Each pair of their gateways has a *session*, on which they tell each other what they export. A [`Gateway`] is the
//! state machine of one gateway's sessions.

mod address;
mod config;
mod endorsement;
mod gateway;
mod invitation;
mod message;
mod report;
#[cfg(test)]
mod simulation;

pub use address::{InvalidAddress, LINK_PORT, LinkAddress, is_routable};
pub use config::{Export, GatewayConfig, Import, LinkConfig, Replicas, Role};
pub use endorsement::{Endorsement, PrivateKey, PublicKey};
pub use fizz_model::Budget;
pub use gateway::{Action, Event, Gateway, Route};
pub use invitation::{INVITATION_LIFETIME, InvalidInvitation, Invitation};
pub use message::{
    Catalogue, Frame, Hello, Message, Offer, Open, Opened, Purpose, Refusal, SessionId, Side,
    VERSION, Welcome,
};
pub use report::{GatewayReport, ImportReport, LinkReport};
