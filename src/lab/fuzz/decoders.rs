//! A fuzz target for each decoder.

use super::seal;
use crate::format::batch::{self, WriteBatch};
use crate::format::block::{self, Block};
use crate::format::bloom_filter::{self, Filter};
use crate::format::edit::{DroppedWal, Edit, IngestId, PastTree};
use crate::format::filename;
use crate::format::frame::{
    self, BatchPayload, ClosePayload, Decoded, EndPayload, GapPayload, MarkPayload,
};
use crate::format::header::{FileKind, HEADER_SIZE, Header};
use crate::format::key::Trailer;
use crate::format::state::State;
use crate::format::table::{FOOTER_SIZE, Footer, Handle, LeafPlace, Properties, Root, TableMeta};
use crate::inspect::tagged;
use crate::table::Index;
use crate::types::FileId;

/// The file id used in the checksums of frames and blocks.
const ID: FileId = FileId(0x0706_0504_0302_0100);

/// The maximum number of a block's entries to look up by key. All entries are still read.
const SEARCHES_MAX: usize = 64;

pub(super) fn frame(bytes: &[u8]) {
    let at = HEADER_SIZE as u64;
    for bytes in &seal::raw_and_sealed(bytes, |it| seal::frames(it, ID, 0, at)) {
        let head = frame::head(bytes, ID, at);
        if let Decoded::Frame { payload, size, .. } = frame::decode(bytes, ID, at) {
            assert!(size <= bytes.len() && payload.len() < size);
            assert!(
                head.is_some_and(|head| head.is_whole(bytes)),
                "a frame decoded, but `frame::head` rejects it"
            );
        }
    }
}

pub(super) fn header(bytes: &[u8]) {
    for bytes in &seal::raw_and_sealed(bytes, seal::header) {
        for kind in [FileKind::Wal, FileKind::Manifest] {
            if let Ok(header) = Header::decode(bytes, kind) {
                assert_eq!(header.encode()[..], bytes[..HEADER_SIZE]);
            }
        }
    }
}

pub(super) fn payload(bytes: &[u8]) {
    if let Ok(payload) = BatchPayload::decode(bytes) {
        assert_eq!(BatchPayload::encode_first(payload.first)[..], bytes[..8]);
    }
    let same = |again: &[u8]| assert_eq!(again, bytes);
    if let Ok(mark) = MarkPayload::decode(bytes) {
        same(&mark.encode());
    }
    if let Ok(close) = ClosePayload::decode(bytes) {
        same(&close.encode());
    }
    if let Ok(end) = EndPayload::decode(bytes) {
        same(&end.encode());
    }
    if let Ok(gap) = GapPayload::decode(bytes) {
        same(&gap.encode());
    }
}

pub(super) fn batch(bytes: &[u8]) {
    let valid = batch::validate(bytes);
    if let Ok(decoder) = batch::Decoder::new(bytes) {
        let ops: Result<Vec<_>, _> = decoder.collect();
        assert_eq!(ops.is_ok(), valid.is_ok(), "the batch decoder and `batch::validate` disagree");
    }
    if let Ok(batch) = WriteBatch::from_bytes(bytes) {
        assert_eq!(batch.as_bytes(), bytes);
        assert_eq!(batch.ops().count(), batch.len());
    }
}

pub(super) fn edit(bytes: &[u8]) {
    tagged::assert_covers(bytes);

    if let Some(wals) = DroppedWal::decode_all(bytes) {
        let mut again = Vec::new();
        DroppedWal::encode_all(&wals, &mut again);
        assert_eq!(DroppedWal::decode_all(&again), Some(wals));
    }

    if let Some(trees) = PastTree::decode_all(bytes) {
        let mut again = Vec::new();
        PastTree::encode_all(&trees, &mut again);
        assert_eq!(PastTree::decode_all(&again), Some(trees));
    }

    if let Some(ingest) = IngestId::decode(bytes) {
        let mut again = Vec::new();
        ingest.encode(&mut again);
        assert_eq!(IngestId::decode(&again), Some(ingest));
    }

    let Ok(edit) = Edit::decode(bytes) else { return };
    assert_eq!(Edit::decode(&edit.encode()).as_ref(), Ok(&edit));
    let mut state = State::default();
    if state.apply(&edit).is_ok() {
        let _ = state.apply(&edit);
        let _ = state.tables().count();
        assert!(
            Edit::decode(&state.to_edit().encode()).is_ok(),
            "the state encodes to an edit that cannot be decoded"
        );
    }
}

pub(super) fn sealed_block(bytes: &[u8]) {
    let mut content = Vec::new();
    for bytes in &seal::raw_and_sealed(bytes, |it| seal::block(it, ID, 0)) {
        for kind in 1..=4 {
            let Some(kind) = block::BlockKind::from_repr(kind) else { continue };
            let whole = block::unseal(kind, bytes.to_vec(), ID, 0);
            let verified = block::verify_kind(kind, bytes, ID, 0);
            match verified.and_then(|block| block.unpack(None, &mut content)) {
                Ok(()) => assert_eq!(whole.as_ref(), Ok(&content)),
                Err(_) => assert!(whole.is_err(), "`unseal` and `unpack` disagree"),
            }
        }
    }
}

pub(super) fn block(bytes: &[u8]) {
    let Ok(block) = Block::new(bytes.to_vec()) else { return };
    block.touch_keys();
    let is_ordered = block.verify_order().is_ok();
    for index in 0..block.count() {
        let user = block.user_key(index);
        let trailer = block.trailer(index);
        let _ = block.value(index);
        assert!(block.value_range(index).end <= block.content().len());
        assert!(block.key_is(index, &user));
        if index < SEARCHES_MAX {
            let _ = block.place(&user);
            let found = block.lower_bound(&user, trailer);
            assert!(found == index || !is_ordered, "entry {index} is found at {found}");
        }
    }
    let _ = block.lower_bound(bytes, Trailer::LAST);
}

pub(super) fn index(bytes: &[u8]) {
    let Some((data_end, content)) = bytes.split_first_chunk() else { return };
    let Ok(index) = Index::new(content.to_vec(), u64::from_le_bytes(*data_end)) else { return };
    for position in 0..index.count() {
        assert!(index.handle(position).end().is_some());
    }
    let _ = index.find(content, Trailer::FIRST);
    let _ = index.find(b"", Trailer::LAST);
}

pub(super) fn filter(bytes: &[u8]) {
    if let Ok(filter) = Filter::decode(bytes) {
        let _ = filter.fill();
        let _ = filter.probes();
        let _ = filter.line_count();
        let _ = filter.size();
        let hash = bloom_filter::hash(bytes);
        let are_set = filter.probes_of(hash).is_none_or(|it| it.bits.iter().all(|bit| bit.is_set));
        assert_eq!(filter.may_contain(hash), are_set, "the probed bits contradict the lookup");
        let _ = filter.may_contain(0);
        let _ = filter.may_contain(u64::MAX);
    }
}

pub(super) fn root(bytes: &[u8]) {
    let Ok(Root { filter, leaves }) = Root::decode(bytes) else { return };
    for number in 0..filter.checksums.len() {
        assert!(filter.place(Handle::default(), number).end().is_some());
    }
    for entry in 0..leaves.count() {
        let _ = LeafPlace::decode(leaves.value(entry));
    }
    // Also treat the same bytes as both a Bloom filter and an index.
    if let Ok(made) = Root::build(ID, (0, bytes), (0, bytes)) {
        let _ = Root::decode(&made);
    }
}

pub(super) fn footer(bytes: &[u8]) {
    for bytes in &seal::raw_and_sealed(bytes, |it| seal::footer(it, 0)) {
        let _ = Footer::is_intact_but_for_magic(bytes, 0);
        let Ok(footer) = Footer::decode(bytes, 0) else { continue };
        for size in [0, FOOTER_SIZE as u64, u64::MAX] {
            let _ = footer.check_places(size);
        }
        let mut again = Vec::new();
        footer.encode(&mut again, 0);
        assert!(
            footer.version > 1 || again == *bytes,
            "the re-encoded footer differs from the input"
        );
    }
    let _ = Handle::decode(bytes).map(Handle::check_size);
}

pub(super) fn properties(bytes: &[u8]) {
    tagged::assert_covers(bytes);
    if let Ok(properties) = Properties::decode(bytes) {
        let mut again = Vec::new();
        properties.encode(&mut again);
        assert_eq!(Properties::decode(&again), Ok(properties));
    }
}

pub(super) fn table_meta(bytes: &[u8]) {
    if let Ok(meta) = TableMeta::decode(bytes) {
        let mut again = Vec::new();
        meta.encode(&mut again);
        let _ = meta.check();
        assert_eq!(TableMeta::decode(&again), Ok(meta));
    }
}

pub(super) fn names(bytes: &[u8]) {
    let _ = filename::parse(&String::from_utf8_lossy(bytes)).number();
    if let Ok(number) = filename::decode_current(bytes) {
        assert_eq!(filename::encode_current(number).as_bytes(), bytes);
    }
}
