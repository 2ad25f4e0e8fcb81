//! The data of the members of a group (`x-fizz.group`): their volumes, and when a member may start without data.
//! [`crate::groups`] decides whose turn it is.

pub(crate) mod bootstrap;
pub(crate) mod empty_members;
pub(crate) mod group_volume;
pub(crate) mod lost_members;
