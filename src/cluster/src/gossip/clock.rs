//! The offsets between the nodes' wall clocks. Each ack to a SWIM ping carries 24 bits of its sender's clock.

/// The last 24 bits of a wall clock's milliseconds: 4.6 hours.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Clock(pub [u8; 3]);

impl Clock {
    /// The clock at a time in milliseconds.
    #[must_use]
    pub fn from_millis(millis: u64) -> Self {
        let [.., a, b, c] = millis.to_be_bytes();
        Self([a, b, c])
    }

    /// The offset of this clock from another one, in milliseconds: positive if this one is ahead. Correct for offsets
    /// below 2.3 hours.
    #[must_use]
    pub fn offset_from(self, millis: u64) -> i64 {
        let number = |Self([a, b, c])| i64::from(u32::from_be_bytes([0, a, b, c]));
        let offset = (number(self) - number(Self::from_millis(millis))).rem_euclid(1 << 24);
        if offset < 1 << 23 { offset } else { offset - (1 << 24) }
    }

    /// The smallest offset of this clock from the local one that explains its reading, in milliseconds. `received`: the
    /// local time when the ack with this reading was processed. `round_trip`: the time since the ping was sent.
    ///
    /// The peer read its clock at some time during the round trip. So an ack that is processed late does not make
    /// either clock look wrong.
    #[must_use]
    pub fn offset_beyond_round_trip(self, received: u64, round_trip: u64) -> i64 {
        let offset = self.offset_from(received);
        let behind = offset.saturating_add_unsigned(round_trip).min(0);
        if offset > 0 { offset } else { behind }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ack_that_is_processed_late_is_no_clock_error() {
        let sent = 1_000_000;
        for (read, processed, error) in [
            (sent + 1, sent + 2, 0),
            (sent + 1, sent + 5_000, 0),
            (sent + 4_999, sent + 5_000, 0),
            (sent - 700, sent + 5_000, -700),
            (sent + 5_700, sent + 5_000, 700),
        ] {
            let offset =
                Clock::from_millis(read).offset_beyond_round_trip(processed, processed - sent);
            assert_eq!(offset, error, "read at {read}, processed at {processed}");
        }
    }

    #[test]
    fn a_clock_tells_how_far_it_is_ahead_or_behind() {
        let now = 1_780_000_000_000;
        for offset in [0, 1, -1, 8_000_000, -8_000_000] {
            assert_eq!(
                Clock::from_millis(now).offset_from(now.wrapping_add_signed(-offset)),
                offset
            );
        }
    }
}
