//! Checks that the compiled programs fit the stack of the oldest kernels that run them. Those round each frame up to 32
//! bytes, so they reject programs that newer kernels accept.

use std::collections::BTreeMap;

use object::{
    Endianness, Object, ObjectSection, ObjectSymbol, RelocationTarget, SymbolKind,
    read::elf::{ElfFile64, ElfSymbol64},
};

use super::programs::OBJECT;

/// The verifier's limits for a chain of calls: `MAX_BPF_STACK` and `MAX_CALL_FRAMES`.
const STACK_BYTES_MAX: u64 = 512;
const FRAMES_MAX: usize = 8;

/// The parts of instructions (RFC 9669) that are needed here.
const FRAME_POINTER: u8 = 10;
const MOVE_REGISTER: u8 = 0xbf;
const ADD_IMMEDIATE: u8 = 0x07;
const CALL: u8 = 0x85;

/// A section's index and an offset in it.
type Address = (usize, u64);

struct Function {
    name: String,
    frame_bytes: u64,
    calls: Vec<Address>,
}

fn read_functions() -> BTreeMap<Address, Function> {
    let file = ElfFile64::<Endianness>::parse(OBJECT).unwrap();
    let symbols = file.symbols().filter(|symbol| symbol.kind() == SymbolKind::Text);
    symbols.map(|symbol| read_function(&file, &symbol)).collect()
}

/// Finds the size of a function's frame, and the functions that it calls.
fn read_function(file: &ElfFile64<'_>, symbol: &ElfSymbol64<'_, '_>) -> (Address, Function) {
    let section = file.section_by_index(symbol.section_index().unwrap()).unwrap();
    let code = section.data_range(symbol.address(), symbol.size()).unwrap().unwrap();
    let mut depth = 1;
    let mut calls = vec![];
    let mut copies = [false; 16];
    for (address, bytes) in (symbol.address()..).step_by(8).zip(code.chunks(8)) {
        let opcode = bytes[0];
        let to = bytes[1] & 15;
        let from = bytes[1] >> 4;
        let offset = i64::from(i16::from_le_bytes([bytes[2], bytes[3]]));
        let value = i64::from(i32::from_le_bytes(bytes[4..].try_into().unwrap()));
        let is_copy = &mut copies[usize::from(to)];
        match opcode {
            MOVE_REGISTER => *is_copy = from == FRAME_POINTER,
            ADD_IMMEDIATE if std::mem::take(is_copy) => depth = depth.max(-value),
            CALL if from == 1 => {
                let relocation = section.relocations().find(|(at, _)| *at == address);
                let (index, base) = match relocation.map(|(_, entry)| entry.target()) {
                    Some(RelocationTarget::Symbol(index)) => {
                        let target = file.symbol_by_index(index).unwrap();
                        (target.section_index().unwrap(), target.address())
                    }
                    _ => (section.index(), address),
                };
                calls.push((index.0, base.strict_add_signed((value + 1) * 8)));
            }
            _ if [to, from].contains(&FRAME_POINTER) => depth = depth.max(-offset),
            _ => {}
        }
    }
    let name = symbol.name().unwrap().to_owned();
    let frame_bytes = depth.unsigned_abs().next_multiple_of(32);
    ((section.index().0, symbol.address()), Function { name, frame_bytes, calls })
}

/// All chains of calls that begin with a function.
fn chains(functions: &BTreeMap<Address, Function>, start: Address) -> Vec<Vec<&Function>> {
    let function = &functions[&start];
    let tails = function.calls.iter().flat_map(|callee| chains(functions, *callee));
    tails.chain([vec![]]).map(|tail| [vec![function], tail].concat()).collect()
}

#[test]
fn every_chain_of_calls_fits_the_stack_of_old_kernels() {
    let functions = read_functions();
    let all: Vec<_> = functions.keys().flat_map(|start| chains(&functions, *start)).collect();
    assert!(all.iter().any(|chain| chain.len() > 4), "the calls were not found");
    for chain in all {
        let bytes: u64 = chain.iter().map(|function| function.frame_bytes).sum();
        let frames: Vec<_> =
            chain.iter().map(|function| (&function.name, function.frame_bytes)).collect();
        assert!(bytes <= STACK_BYTES_MAX && chain.len() <= FRAMES_MAX, "{bytes}: {frames:?}");
    }
}
