//! The encoding version that members write, which depends on what their records announce.

use fizz_model::NodeState;

use super::*;
use crate::state::{
    CodecError, EncodingVersion, Feature, NodeRecord, UnreadableWrites, codec_error::VERSION,
    decode_dot, encode_write_in, wire::decode_write_up_to,
};

/// An encoding version that comes after the first.
const SECOND: EncodingVersion = EncodingVersion(2);

fn node(number: u64, version: &str, state: NodeState) -> Change {
    let name = format!("n{number}").parse().unwrap();
    let record = NodeRecord {
        writer: WriterId(number),
        version: version.to_owned(),
        ..NodeRecord::without_machine_facts(name, state, WallTime(1))
    };
    Change::Node(NodeId(number.into()), Some(Arc::new(record)))
}

/// The state of a member whose release reads encoding versions up to the second.
fn state() -> ClusterState {
    ClusterState::new(WriterId(1)).with_encoding_version_max(SECOND)
}

fn write(state: &mut ClusterState, change: Change) {
    assert!(!state.write_change(change, WallTime(1)).is_empty());
}

#[test]
fn a_node_announces_its_newest_encoding_version_unless_that_is_the_first() {
    assert_eq!(EncodingVersion::FIRST.advertised_version("0.1.0"), "0.1.0");
    assert_eq!(SECOND.advertised_version("0.2.0"), "0.2.0+form.2");
    for (announced, release, encoding_version) in [
        ("0.1.0", "0.1.0", EncodingVersion::FIRST),
        ("0.2.0+form.2", "0.2.0", SECOND),
        ("0.2.0+form.", "0.2.0+form.", EncodingVersion::FIRST),
        ("0.2.0+form.0", "0.2.0+form.0", EncodingVersion::FIRST),
        ("0.2.0+form.256", "0.2.0+form.256", EncodingVersion::FIRST),
        ("", "", EncodingVersion::FIRST),
    ] {
        assert_eq!(
            EncodingVersion::parse_advertised(announced),
            (release, encoding_version),
            "{announced}"
        );
    }
}

#[test]
fn members_write_the_newest_encoding_version_that_all_read() {
    let mut state = state();
    assert_eq!(state.encoding_version(), EncodingVersion::FIRST, "nobody has announced anything");
    write(&mut state, node(1, "0.2.0+form.2", NodeState::Alive));
    assert_eq!(state.encoding_version(), SECOND);
    write(&mut state, node(2, "0.3.0+form.3", NodeState::Alive));
    assert_eq!(state.encoding_version(), SECOND);
    for (limits_others, node_state) in [
        (true, NodeState::Joining),
        (true, NodeState::Alive),
        (true, NodeState::Unreachable),
        (false, NodeState::Dead),
        (false, NodeState::Left),
        (false, NodeState::JoinFailed),
    ] {
        write(&mut state, node(3, "0.1.0", node_state));
        assert_eq!(
            state.encoding_version() == EncodingVersion::FIRST,
            limits_others,
            "{node_state:?}"
        );
    }
    write(&mut state, node(3, "0.1.0", NodeState::Alive));
    write(&mut state, Change::Node(NodeId(3), None));
    assert_eq!(state.encoding_version(), SECOND, "the record is deleted");
    let older = state.clone().with_encoding_version_max(EncodingVersion::FIRST);
    assert_eq!(
        older.encoding_version(),
        EncodingVersion::FIRST,
        "a member writes only what it reads itself"
    );
}

#[test]
fn the_error_for_an_unsupported_feature_names_the_outdated_nodes() {
    let certificates =
        Feature { name: "certificates", encoding_version: SECOND, first_release: "0.3" };
    let mut state = state();
    write(&mut state, node(1, "0.3.0+form.2", NodeState::Alive));
    assert_eq!(state.supports(certificates), Ok(()));
    write(&mut state, node(2, "0.2.0", NodeState::Alive));
    let error = state.supports(certificates).unwrap_err();
    assert_eq!(error.to_string(), "certificates need all nodes on 0.3: n2 has 0.2.0");
}

/// The first release has the version of a node as text, so that it can decode announced encoding versions.
#[test]
fn the_first_release_can_decode_the_record_of_a_node_that_announces_an_encoding_version() {
    let mut state = state();
    let update = state.write_change(node(1, "0.2.0+form.2", NodeState::Alive), WallTime(1));
    let bytes = encode_write(&update.new_writes()[0]).unwrap();
    let hex = hex::encode(&bytes);
    let golden = "01000101010100000102_6e31_01_01_00_01_00_00_00_00_0c_302e322e302b666f726d2e32_00_\
                  00_00_00_00_00_00_00_00_00";
    assert_eq!(hex, golden.replace('_', ""));
    assert_eq!(bytes[0], VERSION);
}

#[test]
fn a_release_decodes_all_encoding_versions_up_to_its_newest() {
    let update = state().write_change(change(Key::Secret(1), Some(7)), WallTime(1));
    let write = &update.new_writes()[0];
    for encoding_version in [EncodingVersion::FIRST, SECOND, EncodingVersion(3)] {
        let bytes = encode_write_in(write, encoding_version).unwrap();
        assert_eq!(decode_write_up_to(&bytes, EncodingVersion(3)), Ok(write.clone()));
        assert_eq!(decode_dot(&bytes), Some(write.dot));
        let is_newer = encoding_version > SECOND;
        let expected = if is_newer { Err(CodecError::Version(3)) } else { Ok(write.clone()) };
        assert_eq!(decode_write_up_to(&bytes, SECOND), expected);
        assert_eq!(
            UnreadableWrites::default().add(&bytes).is_ok(),
            encoding_version != EncodingVersion::FIRST
        );
    }
}

#[test]
fn rows_have_the_encoding_version_of_the_cluster_and_older_releases_refuse_newer_ones() {
    let mut state = state();
    let mut rows =
        encode_rows(&state.write_change(change(Key::Secret(1), Some(1)), WallTime(1))).unwrap();
    rows.extend(
        encode_rows(&state.write_change(node(1, "0.2.0+form.2", NodeState::Alive), WallTime(2)))
            .unwrap(),
    );
    rows.extend(
        encode_rows(&state.write_change(change(Key::Secret(1), Some(2)), WallTime(3))).unwrap(),
    );
    rows.extend(
        encode_rows(&state.write_change(change(Key::Secret(2), Some(3)), WallTime(4))).unwrap(),
    );
    let mut disk = BTreeMap::new();
    for row in rows {
        match row.value {
            Some(value) => drop(disk.insert(row.key, value)),
            None => {
                assert!(disk.remove(&row.key).is_some(), "the row of a superseded write is found")
            }
        }
    }
    let restore = |encoding_version_max| -> Result<ClusterState, CodecError> {
        let mut restored =
            ClusterState::new(WriterId(1)).with_encoding_version_max(encoding_version_max);
        for (key, value) in &disk {
            decode_row(&mut restored, key, value)?;
        }
        Ok(restored)
    };
    assert_eq!(restore(SECOND), Ok(state));
    assert_eq!(restore(EncodingVersion::FIRST), Err(CodecError::Version(2)));
}

/// An unreadable write may have superseded other writes, which must not count as seen before it arrives.
#[test]
fn the_entries_of_writers_with_possibly_superseded_writes_are_not_joined() {
    let mut others: Vec<ClusterState> = (2..=4).map(|id| ClusterState::new(WriterId(id))).collect();
    let mut state = state();
    for (key, other) in (0..).zip(&mut others) {
        let update = other.write_change(change(Key::Secret(key), Some(1)), WallTime(1));
        assert!(state.apply_write(update.new_writes()[0].clone(), WallTime(1)).update().is_some());
    }
    let update = state.write_change(change(Key::Secret(0), Some(2)), WallTime(2));
    let unreadable = encode_write_in(&update.new_writes()[0], SECOND).unwrap();
    let mut unreadable_writes = UnreadableWrites::default();
    unreadable_writes.add(&unreadable).unwrap();
    let joined: Vec<u64> = unreadable_writes
        .joinable_part(state.version_vector())
        .iter()
        .map(|dot| dot.writer.0)
        .collect();
    assert_eq!(joined, [3, 4], "without its writer, and the writer of the superseded write");
    assert_eq!(
        UnreadableWrites::default().joinable_part(state.version_vector()),
        *state.version_vector()
    );
}

#[test]
fn only_nodes_that_read_the_floor_are_accepted() {
    for (advertised, is_accepted) in
        [("0.1.0", false), ("0.7.0+form.15", false), ("0.7.0+form.16", true)]
    {
        assert_eq!(
            EncodingVersion::check_floor("a", advertised).is_ok(),
            is_accepted,
            "{advertised}"
        );
    }
}
