//! An arena for a shard's key labels, packed into blocks.
//!
//! A text costs its own bytes and two more, and no allocation of its own. Blocks are of one size
//! and never grow, so nothing is copied and no allocator is left with pieces of many sizes. Freed
//! texts leave holes; once half of the bytes are holes, the owner compacts it.

/// A text's position: block and byte in one number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TextOffset(u32);

/// Bytes of a block. Each of thousands of shards has one that is half empty.
const BLOCK: usize = 2_048;

/// Bytes before each text that hold its length.
pub(super) const PREFIX: usize = 2;

/// The longest stored text; longer ones are truncated.
pub(super) const TEXT_MAX: usize = 1_024;

/// Hole bytes below which compaction is not worthwhile. A shard with few keys stays in one block.
const HOLES_MIN: usize = BLOCK / 2;

/// The texts of a shard.
#[derive(Debug, Default)]
pub(super) struct TextArena {
    blocks: Vec<Vec<u8>>,
    used: usize,
    holes: usize,
}

/// Clones keep full block capacity, so that appending never reallocates.
impl Clone for TextArena {
    fn clone(&self) -> Self {
        let whole = |block: &Vec<u8>| {
            let mut copy = Vec::with_capacity(BLOCK);
            copy.extend_from_slice(block);
            copy
        };
        let blocks = self.blocks.iter().map(whole).collect();
        Self { blocks, used: self.used, holes: self.holes }
    }
}

impl TextArena {
    /// Stores `text`, truncated to [`TEXT_MAX`] bytes. `None` once four gigabytes are full.
    pub(super) fn insert(&mut self, text: &str) -> Option<TextOffset> {
        let text = &text[..text.floor_char_boundary(TEXT_MAX)];
        let needed = PREFIX + text.len();
        let has_room = self.blocks.last().is_some_and(|block| block.len() + needed <= BLOCK);
        if !has_room {
            self.blocks.push(Vec::with_capacity(BLOCK));
        }
        let index = self.blocks.len() - 1;
        let block = self.blocks.last_mut()?;
        let at = u32::try_from(index * BLOCK + block.len()).ok()?;
        block.extend_from_slice(&(text.len() as u16).to_le_bytes());
        block.extend_from_slice(text.as_bytes());
        self.used += needed;
        Some(TextOffset(at))
    }

    /// The text at `at`.
    pub(super) fn at(&self, at: TextOffset) -> &str {
        std::str::from_utf8(self.bytes_at(at)).unwrap_or_default()
    }

    /// The same, without a check of its encoding.
    #[inline]
    pub(super) fn bytes_at(&self, at: TextOffset) -> &[u8] {
        let Some((length, rest)) = self.bytes(at) else { return &[] };
        rest.get(..length).unwrap_or_default()
    }

    /// Bytes that the text at `at` takes.
    pub(super) fn cost(&self, at: TextOffset) -> usize {
        PREFIX + self.bytes(at).map_or(0, |(length, _)| length)
    }

    /// Frees the text at `at`.
    pub(super) fn remove(&mut self, at: TextOffset) {
        self.holes += self.cost(at);
    }

    /// Whether compaction is worthwhile.
    pub(super) fn needs_compaction(&self) -> bool {
        self.holes > HOLES_MIN && self.holes > self.used / 2
    }

    /// The length of the text at `at`, and what follows its prefix in the block.
    fn bytes(&self, at: TextOffset) -> Option<(usize, &[u8])> {
        let block = self.blocks.get(at.0 as usize / BLOCK)?;
        let (prefix, rest) = block.get(at.0 as usize % BLOCK..)?.split_first_chunk::<PREFIX>()?;
        Some((usize::from(u16::from_le_bytes(*prefix)), rest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inserted_texts_can_be_read() {
        let mut texts = TextArena::default();
        let all: Vec<_> = (0..5_000).map(|i| format!("ü{i}")).collect();
        let offsets: Vec<_> = all.iter().map(|text| texts.insert(text).unwrap()).collect();
        for (text, at) in all.iter().zip(offsets) {
            assert_eq!(texts.at(at), text);
            assert_eq!(texts.cost(at), text.len() + 2);
        }
        assert!(texts.blocks.len() > 5);
        for texts in [texts.clone(), texts] {
            assert!(texts.blocks.iter().all(|block| block.capacity() == BLOCK));
        }
    }

    #[test]
    fn compaction_starts_at_half_holes() {
        let mut texts = TextArena::default();
        let long = "x".repeat(1_000);
        let offsets: Vec<_> = (0..20).map(|_| texts.insert(&long).unwrap()).collect();
        for at in &offsets[..10] {
            texts.remove(*at);
        }
        assert!(!texts.needs_compaction());
        texts.remove(offsets[10]);
        assert!(texts.needs_compaction());
    }

    #[test]
    fn short_lived_texts_stay_in_one_block() {
        let mut texts = TextArena::default();
        while !texts.needs_compaction() {
            let at = texts.insert(&"x".repeat(60)).unwrap();
            texts.remove(at);
        }
        assert_eq!(texts.blocks.len(), 1);
    }

    #[test]
    fn long_text_truncates_on_char_boundary() {
        let mut texts = TextArena::default();
        let at = texts.insert(&format!("x{}", "ü".repeat(4_000))).unwrap();
        assert_eq!(texts.at(at).len(), 1_023);
    }
}
