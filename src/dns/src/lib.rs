//! Reads and changes the records of a zone at a DNS provider.
