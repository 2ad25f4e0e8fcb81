//! Lists in the encodings of the replicated state. Decoding does not trust their encoded length: memory is allocated
//! only as items are read.
//!
//! `serde` allocates up to a mebibyte for a `Vec` whose length is claimed by a few bytes.

use std::{collections::BTreeMap, fmt, marker::PhantomData};

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{Error, SeqAccess, Visitor},
};

/// The maximum number of items of a [`List`]. It also limits memory: an item takes up to about fifty bytes for each
/// byte of its encoding.
pub(super) const LIST_ITEMS_MAX: usize = 1 << 16;

/// A list with at most [`LIST_ITEMS_MAX`] items.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub(super) struct List<T>(pub(super) Vec<T>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for List<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(ListVisitor::<T, LIST_ITEMS_MAX>(PhantomData)).map(Self)
    }
}

/// A list that is limited only by the length of its message.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub(super) struct LongList<T>(pub(super) Vec<T>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for LongList<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(ListVisitor::<T, { usize::MAX }>(PhantomData)).map(Self)
    }
}

struct ListVisitor<T, const MAX: usize>(PhantomData<T>);

impl<'de, T: Deserialize<'de>, const MAX: usize> Visitor<'de> for ListVisitor<T, MAX> {
    type Value = Vec<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a list of up to {MAX} items")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Vec<T>, A::Error> {
        let mut list = vec![];
        while let Some(item) = items.next_element()? {
            if list.len() == MAX {
                return Err(A::Error::custom(format!("a list has more than {MAX} items")));
            }
            list.push(item);
        }
        Ok(list)
    }
}

/// A byte string. Its length is checked against the message before memory is allocated.
#[derive(Debug)]
pub(super) struct Bytes(pub(super) Vec<u8>);

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct BytesVisitor;
        impl Visitor<'_> for BytesVisitor {
            type Value = Bytes;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }

            fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Bytes, E> {
                Ok(Bytes(bytes.to_vec()))
            }
        }
        deserializer.deserialize_bytes(BytesVisitor)
    }
}

impl<T> From<Vec<T>> for List<T> {
    fn from(list: Vec<T>) -> Self {
        Self(list)
    }
}

impl From<&BTreeMap<String, String>> for List<(String, String)> {
    fn from(map: &BTreeMap<String, String>) -> Self {
        Self(map.iter().map(|(key, value)| (key.clone(), value.clone())).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_length_without_items_allocates_nothing() {
        let length_only = [0xff, 0xff, 0xff, 0xff, 0x7f];
        assert!(postcard::from_bytes::<List<u64>>(&length_only).is_err());
        assert!(postcard::from_bytes::<Bytes>(&length_only).is_err());
        let decoded: List<u64> = postcard::from_bytes(&[3, 1, 2, 3]).unwrap();
        assert_eq!(decoded.0, [1, 2, 3]);
        assert!(decoded.0.capacity() < 8);
    }

    #[test]
    fn a_list_is_refused_as_soon_as_it_exceeds_the_limit() {
        let long = vec![0u8; LIST_ITEMS_MAX + 1];
        let bytes = postcard::to_stdvec(&long).unwrap();
        let error = postcard::from_bytes::<List<u8>>(&bytes);
        assert!(error.is_err());
        assert_eq!(postcard::from_bytes::<LongList<u8>>(&bytes).unwrap().0, long);
    }
}
