//! Shamir's secret sharing (A. Shamir: *How to Share a Secret*, CACM 22(11), 1979) of a key, byte by byte over GF(2^8)
//! with the polynomial x^8 + x^4 + x^3 + x^2 + 1.
//!
//! For each byte of the key there is a random polynomial whose value at 0 is that byte. Each share has the values of
//! all polynomials at another point. [`THRESHOLD`] shares determine the polynomials. Fewer reveal nothing: they fit
//! every possible key.
//!
//! The polynomial (0x11d) is that of the `blahaj` crate, which the tests compare with. HashiCorp Vault uses that of AES
//! (0x11b), so its test vectors do not apply to this code.
//!
//! No branch and no memory access depends on a byte of the key or of a share, so the run time reveals nothing about
//! them.

use zeroize::Zeroizing;

use crate::gossip::Key;

/// The number of shares of a key.
pub const SHARES: u8 = 5;

/// The number of shares that are needed to recover the key.
pub const THRESHOLD: usize = 3;

/// The remainder of x^8 modulo the polynomial of the field.
const REDUCTION: u8 = 0x1d;

/// Splits a key into shares, at the points 1 to [`SHARES`]. `random`: the other coefficients of the polynomials, which
/// must be new random bytes for each key.
pub(super) fn split(key: &Key, random: &[Key; THRESHOLD - 1]) -> Vec<(u8, Key)> {
    (1..=SHARES).map(|point| (point, evaluate(key, random, point))).collect()
}

/// The values of the polynomials at one point.
fn evaluate(key: &Key, random: &[Key; THRESHOLD - 1], point: u8) -> Key {
    let mut values = Key::default();
    for (index, value) in values.iter_mut().enumerate() {
        // Horner's method, from the highest coefficient down.
        let coefficients = random.iter().rev().chain([key]).map(|bytes| bytes[index]);
        *value = coefficients.fold(0, |sum, coefficient| multiply(sum, point) ^ coefficient);
    }
    values
}

/// Recovers the key from shares with different points, by Lagrange interpolation at 0.
pub(super) fn combine(shares: &[(u8, Key)]) -> Key {
    let mut key = Zeroizing::new([0; 32]);
    for (point, values) in shares {
        let other_points = shares.iter().map(|(other, _)| *other).filter(|other| other != point);
        let factor =
            other_points.fold(1, |factor, other| multiply(factor, divide(other, other ^ point)));
        for (byte, value) in key.iter_mut().zip(values.iter()) {
            *byte ^= multiply(*value, factor);
        }
    }
    key
}

fn multiply(a: u8, b: u8) -> u8 {
    let mut power = a;
    (0..8).fold(0, |product, bit| {
        let term = power & (b >> bit & 1).wrapping_neg();
        power = power << 1 ^ REDUCTION & (power >> 7).wrapping_neg();
        product ^ term
    })
}

/// Divides by multiplying with the inverse, which is the 254th power: the field's multiplicative group has 255
/// elements.
fn divide(dividend: u8, divisor: u8) -> u8 {
    (0..254).fold(dividend, |quotient, _| multiply(quotient, divisor))
}

#[cfg(test)]
mod tests {
    use super::*;
    use blahaj::Sharks;
    use proptest::prelude::*;

    fn key() -> impl Strategy<Value = Key> {
        any::<[u8; 32]>().prop_map(Zeroizing::new)
    }

    fn subsets(shares: &[(u8, Key)], size: u32) -> Vec<Vec<(u8, Key)>> {
        let bitmasks = (0_u32..1 << shares.len()).filter(|bitmask| bitmask.count_ones() == size);
        let indices =
            |bitmask: u32| (0..shares.len()).filter(move |index| bitmask >> index & 1 == 1);
        bitmasks
            .map(|bitmask| indices(bitmask).map(|index| shares[index].clone()).collect())
            .collect()
    }

    /// Converts a share for another implementation, whose format is the point followed by the values.
    fn blahaj_share((point, values): &(u8, Key)) -> blahaj::Share {
        blahaj::Share::try_from([&[*point], &values[..]].concat().as_slice()).unwrap()
    }

    #[test]
    fn division_reverses_multiplication() {
        for a in 1..=255 {
            assert_eq!(divide(a, a), 1);
            for b in 0..=255 {
                assert_eq!(divide(multiply(a, b), a), b);
                assert_eq!(multiply(a, b), multiply(b, a));
            }
        }
    }

    proptest! {
        #[test]
        fn all_triples_of_shares_give_the_key_and_no_pair_does(key in key(), random in [key(), key()]) {
            let shares = split(&key, &random);
            let triples = subsets(&shares, 3);
            let pairs = subsets(&shares, 2);
            prop_assert_eq!((triples.len(), pairs.len()), (10, 10));
            for triple in triples {
                prop_assert_eq!(&combine(&triple), &key);
            }
            for pair in pairs {
                prop_assert_ne!(&combine(&pair), &key);
            }
        }

        #[test]
        fn shares_are_compatible_with_another_implementation(key in key(), random in [key(), key()]) {
            let shares: Vec<_> = split(&key, &random)[1..4].iter().map(blahaj_share).collect();
            prop_assert_eq!(Sharks(3).recover(&shares).unwrap(), key.to_vec());
            let shares = Sharks(3).dealer(&key[..]).take(5).map(|share| {
                let bytes = Vec::from(&share);
                (bytes[0], Zeroizing::new(<[u8; 32]>::try_from(&bytes[1..]).unwrap()))
            });
            let shares: Vec<_> = shares.collect();
            prop_assert_eq!(combine(&shares[2..]), key);
        }

        #[test]
        fn two_shares_fit_any_key(key in key(), other_key in key(), random in [key(), key()]) {
            let shares = split(&key, &random);
            // There is a polynomial through two shares and any other key at 0.
            let mut points = shares[..2].to_vec();
            points.push((0, other_key));
            // `combine` interpolates at 0, so all points are moved first.
            let interpolate = |points: &[(u8, Key)], at: u8| {
                let moved: Vec<_> = points.iter().map(|(point, values)| (point ^ at, values.clone())).collect();
                combine(&moved)
            };
            for (point, values) in &shares[..2] {
                prop_assert_eq!(&interpolate(&points, *point), values);
            }
        }
    }
}
