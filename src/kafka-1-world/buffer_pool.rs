//! Short runs of bytes without an allocation for each: frames and record batches, of which most are some hundred bytes long.

use std::cell::RefCell;

use bytes::{Bytes, BytesMut};

/// What short ones are cut from: its memory is used again once none of them is left.
const SHEET_BYTES: usize = 16 * 1024;
/// Longer ones have their own memory, so that few bytes keep hold of many others.
const SHORT_BYTES_MAX: usize = SHEET_BYTES / 16;
const COPIED_BYTES_MAX: usize = 64 * 1024;

thread_local! {
    /// Where it is written, and what it is cut from.
    static BUFFERS: RefCell<(Vec<u8>, BytesMut)> = RefCell::new((Vec::new(), BytesMut::with_capacity(SHEET_BYTES)));
}

/// What `write` writes into an empty buffer. It must not itself call this.
pub fn encode_pooled(write: impl FnOnce(&mut Vec<u8>)) -> Bytes {
    BUFFERS.with_borrow_mut(|(buffer, sheet)| {
        buffer.clear();
        write(buffer);
        take(buffer, sheet)
    })
}

#[inline(never)]
fn take(buffer: &mut Vec<u8>, sheet: &mut BytesMut) -> Bytes {
    if buffer.len() <= SHORT_BYTES_MAX {
        sheet.extend_from_slice(buffer);
        return sheet.split().freeze();
    }
    // The buffer keeps its memory, unless that is large.
    if buffer.len() <= COPIED_BYTES_MAX { Bytes::copy_from_slice(buffer) } else { std::mem::take(buffer).into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_written_stays_whatever_is_written_next() {
        let text = |n: usize| vec![n as u8; n * 7];
        let all: Vec<Bytes> = (0..500).map(|n| encode_pooled(|buffer| buffer.extend(text(n)))).collect();
        for (n, written) in all.iter().enumerate() {
            assert_eq!(*written, text(n), "{n}");
        }
    }
}
