//! Compares the collections with those of the `crdts` crate, an independent implementation.

use crdts::{CmRDT, CvRDT, MVReg, Orswot};

use super::*;

/// An operation of a member: it writes a value, removes one, or merges the state of another member.
#[derive(Clone, Debug)]
enum Operation {
    Add(usize, u8),
    Remove(usize, u8),
    Merge(usize, usize),
}

fn operations(members: usize) -> impl Strategy<Value = Vec<Operation>> {
    let member = move || 0..members;
    let operation = prop_oneof![
        3 => (member(), 0..KEYS).prop_map(|(index, key)| Operation::Add(index, key)),
        2 => (member(), 0..KEYS).prop_map(|(index, key)| Operation::Remove(index, key)),
        3 => (member(), member()).prop_map(|(index, peer)| Operation::Merge(index, peer)),
    ];
    prop::collection::vec(operation, 0..60)
}

fn merge(members: &mut [Member], index: usize, peer: usize) {
    let sender = members[peer].state.clone();
    members[index].pull(&sender, 1);
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn the_siblings_of_a_key_are_those_of_a_multi_value_register(operations in operations(4)) {
        let mut members: Vec<Member> = (1..=4).map(Member::new).collect();
        let mut registers: Vec<MVReg<Option<usize>, usize>> = vec![MVReg::new(); 4];
        let mut values: BTreeMap<Dot, usize> = BTreeMap::new();
        for (number, operation) in operations.iter().enumerate() {
            let (index, value) = match *operation {
                Operation::Add(index, _) => (index, Some(number)),
                Operation::Remove(index, _) => (index, None),
                Operation::Merge(index, peer) => {
                    merge(&mut members, index, peer);
                    let sender = registers[peer].clone();
                    registers[index].merge(sender);
                    continue;
                }
            };
            let write = members[index].write(change(Key::Secret(0), value.map(|_| 1)), 1);
            values.insert(write.dot, number);
            let context = registers[index].read_ctx().derive_add_ctx(index);
            let op = registers[index].write(value, context);
            registers[index].apply(op);
            for (member, register) in members.iter().zip(&registers) {
                let writes = member.state.collections.live_writes(&RecordKey::Secret(path(0)));
                let value = |write: &Write| (!write.change.is_removal()).then(|| values[&write.dot]);
                let mut actual: Vec<Option<usize>> = writes.iter().map(value).collect();
                let mut expected = register.read().val;
                actual.sort_unstable();
                expected.sort_unstable();
                prop_assert_eq!(actual, expected);
            }
        }
    }

    #[test]
    fn the_elements_of_a_set_are_those_of_an_orswot(operations in operations(4)) {
        let mut members: Vec<Member> = (1..=4).map(Member::new).collect();
        let mut sets: Vec<Orswot<u8, usize>> = vec![Orswot::new(); 4];
        for operation in &operations {
            match *operation {
                Operation::Add(index, key) => {
                    members[index].write(change(Key::Address(key), Some(1)), 1);
                    let context = sets[index].read_ctx().derive_add_ctx(index);
                    let op = sets[index].add(key, context);
                    sets[index].apply(op);
                }
                Operation::Remove(index, key) => {
                    members[index].write(change(Key::Address(key), None), 1);
                    let context = sets[index].contains(&key).derive_rm_ctx();
                    let op = sets[index].rm(key, context);
                    sets[index].apply(op);
                }
                Operation::Merge(index, peer) => {
                    merge(&mut members, index, peer);
                    let sender = sets[peer].clone();
                    sets[index].merge(sender);
                }
            }
            for (member, set) in members.iter().zip(&sets) {
                let key = |allocation: IpAllocation| u8::try_from(allocation.container.0).unwrap();
                let actual: BTreeSet<u8> = member.state.ip_allocations().map(key).collect();
                prop_assert_eq!(actual, set.read().val.into_iter().collect());
            }
        }
    }
}
