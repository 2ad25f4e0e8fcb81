//! The gzip format (RFC 1952) around `miniz_oxide`'s DEFLATE.

use std::io::{self, BufRead, Read};

use miniz_oxide::{
    DataFormat, MZError, MZFlush, MZStatus,
    deflate::{core::CompressorOxide, stream::deflate},
    inflate::stream::{InflateState, inflate},
};

pub(super) const MAGIC: [u8; 2] = [0x1f, 0x8b];

/// A header without a time, a name or an operating system, so that all nodes compress a layer to the same bytes.
const HEADER: [u8; 10] = [MAGIC[0], MAGIC[1], 8, 0, 0, 0, 0, 0, 0, 255];

/// The fastest level, as a user waits for it. Another level gives all layers new digests.
const LEVEL: u8 = 1;

/// The maximum length of the name and of the comment in a header.
const HEADER_TEXT_BYTES_MAX: u64 = 4096;

/// The tables of CRC-32 for eight bytes at a time ("slicing-by-8", Kounavis and Berry).
static CRC_TABLES: [[u32; 256]; 8] = {
    let mut tables = [[0; 256]; 8];
    let mut index = 0;
    while index < 8 * 256 {
        let (table, byte) = (index / 256, index % 256);
        let mut crc = if table == 0 { byte as u32 } else { tables[table - 1][byte] };
        let mut bit = 0;
        while bit < 8 {
            crc = (crc >> 1) ^ ((crc & 1) * 0xedb8_8320);
            bit += 1;
        }
        tables[table][byte] = crc;
        index += 1;
    }
    tables
};

/// The checksum and the length of the uncompressed bytes.
#[derive(Default)]
struct Trailer {
    crc: u32,
    length: u32,
}

impl Trailer {
    fn update(&mut self, bytes: &[u8]) {
        let mut crc = !self.crc;
        let (words, rest) = bytes.as_chunks::<8>();
        for word in words {
            let low = crc.to_le_bytes();
            crc = CRC_TABLES[7][(word[0] ^ low[0]) as usize]
                ^ CRC_TABLES[6][(word[1] ^ low[1]) as usize]
                ^ CRC_TABLES[5][(word[2] ^ low[2]) as usize]
                ^ CRC_TABLES[4][(word[3] ^ low[3]) as usize]
                ^ CRC_TABLES[3][word[4] as usize]
                ^ CRC_TABLES[2][word[5] as usize]
                ^ CRC_TABLES[1][word[6] as usize]
                ^ CRC_TABLES[0][word[7] as usize];
        }
        for byte in rest {
            crc = (crc >> 8) ^ CRC_TABLES[0][(byte ^ crc as u8) as usize];
        }
        self.crc = !crc;
        // The format has the length modulo 2^32.
        self.length = self.length.wrapping_add(bytes.len() as u32);
    }

    fn to_bytes(&self) -> [u8; 8] {
        (u64::from(self.length) << 32 | u64::from(self.crc)).to_le_bytes()
    }
}

/// Compresses bytes that arrive in parts. The same parts always give the same output.
pub(super) struct Encoder {
    compressor: Box<CompressorOxide>,
    trailer: Trailer,
    output: Vec<u8>,
}

impl Encoder {
    pub(super) fn new() -> Self {
        let mut compressor = Box::<CompressorOxide>::default();
        compressor.set_format_and_level(DataFormat::Raw, LEVEL);
        Self { compressor, trailer: Trailer::default(), output: HEADER.to_vec() }
    }

    /// Takes the next part, and returns the output that is ready. An empty part ends the stream.
    pub(super) fn compress(&mut self, mut part: &[u8]) -> io::Result<Vec<u8>> {
        self.trailer.update(part);
        let flush = if part.is_empty() { MZFlush::Finish } else { MZFlush::None };
        let mut buffer = vec![0; 128 << 10];
        loop {
            let result = deflate(&mut self.compressor, part, &mut buffer, flush);
            let status = result.status.map_err(|why| io::Error::other(format!("{why:?}")))?;
            self.output.extend_from_slice(&buffer[..result.bytes_written]);
            part = &part[result.bytes_consumed..];
            if status == MZStatus::StreamEnd {
                self.output.extend(self.trailer.to_bytes());
            }
            if status == MZStatus::StreamEnd || (part.is_empty() && flush == MZFlush::None) {
                return Ok(std::mem::take(&mut self.output));
            }
        }
    }
}

/// Decompresses a stream of one or more members.
pub(super) struct Decoder<R> {
    input: R,
    /// `None` between members.
    member: Option<(Box<InflateState>, Trailer)>,
}

impl<R: BufRead> Decoder<R> {
    pub(super) fn new(input: R) -> Self {
        Self { input, member: None }
    }

    fn skip_header(&mut self) -> io::Result<()> {
        let header: [u8; 10] = self.read_array()?;
        if header[..3] != HEADER[..3] {
            return Err(damaged());
        }
        let has_flag = |bit: u8| header[3] & (1 << bit) != 0;
        if has_flag(2) {
            let extra_bytes = u16::from_le_bytes(self.read_array()?);
            io::copy(&mut self.input.by_ref().take(extra_bytes.into()), &mut io::sink())?;
        }
        for _name_or_comment in [3, 4].into_iter().filter(|bit| has_flag(*bit)) {
            self.input.by_ref().take(HEADER_TEXT_BYTES_MAX).skip_until(0)?;
        }
        if has_flag(1) {
            let _header_checksum: [u8; 2] = self.read_array()?;
        }
        Ok(())
    }

    fn read_array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.input.read_exact(&mut bytes).map_err(|_| damaged())?;
        Ok(bytes)
    }
}

impl<R: BufRead> Read for Decoder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while !buffer.is_empty() {
            let input = self.input.fill_buf()?;
            let Some((state, trailer)) = &mut self.member else {
                if input.is_empty() {
                    break;
                }
                self.skip_header()?;
                self.member = Some((InflateState::new_boxed(DataFormat::Raw), Trailer::default()));
                continue;
            };
            let result = inflate(state, input, buffer, MZFlush::None);
            self.input.consume(result.bytes_consumed);
            trailer.update(&buffer[..result.bytes_written]);
            match result.status {
                Ok(MZStatus::StreamEnd) => {
                    if trailer.to_bytes() != self.read_array()? {
                        return Err(damaged());
                    }
                    self.member = None;
                }
                Ok(_) | Err(MZError::Buf) if result.bytes_consumed + result.bytes_written > 0 => {}
                Ok(_) | Err(_) => return Err(damaged()),
            }
            if result.bytes_written > 0 {
                return Ok(result.bytes_written);
            }
        }
        Ok(0)
    }
}

fn damaged() -> io::Error {
    io::Error::other("its gzip stream is damaged or cut short")
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use super::*;
    use crate::registry::testing::{filter, noise};

    fn compress(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = Encoder::new();
        let parts = bytes.chunks(100_000).chain([&[][..]]);
        parts.flat_map(|part| encoder.compress(part).unwrap()).collect()
    }

    fn decompress(bytes: &[u8], buffer_bytes: usize) -> io::Result<Vec<u8>> {
        let mut output = Vec::new();
        Decoder::new(BufReader::with_capacity(buffer_bytes, bytes)).read_to_end(&mut output)?;
        Ok(output)
    }

    #[test]
    fn the_program_gzip_reads_our_output_and_we_read_its() {
        for bytes in [vec![], vec![7; 300_001], noise(1, 300_003)] {
            assert!(filter("gzip", &["-d"], &compress(&bytes)) == bytes);
            let member = filter("gzip", &[], &bytes);
            for buffer_bytes in [3, 8192] {
                assert!(decompress(&member.repeat(2), buffer_bytes).unwrap() == bytes.repeat(2));
            }
        }
    }

    #[test]
    fn the_optional_fields_of_a_header_are_skipped() {
        let mut bytes = compress(b"text");
        bytes[3] = 0b1_1110;
        bytes.splice(10..10, *b"\x02\0exname\0comment\0cc");
        assert_eq!(decompress(&bytes, 5).unwrap(), b"text");
    }

    #[test]
    fn a_stream_that_is_cut_or_changed_is_refused() {
        let bytes = compress(&noise(1, 200));
        for position in 1..bytes.len() {
            assert!(decompress(&bytes[..position], 64).is_err(), "cut at {position}");
        }
        for position in [0, 50, bytes.len() - 5, bytes.len() - 1] {
            let mut changed = bytes.clone();
            changed[position] ^= 1;
            assert!(decompress(&changed, 64).is_err(), "changed at {position}");
        }
    }
}
