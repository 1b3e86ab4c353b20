//! Typed access to the records of one kind.
//!
//! A record's key is its table's prefix followed by its ID. A table only builds writes, so that
//! [`Registry::try_write`] can apply those of several tables atomically.

use bytes::Bytes;
use tollgate_raft::meta::{Precondition, Record, RecordWrite, Records};

use crate::Registry;
use crate::codec::Codec;

/// The records of one kind, with values of type `T`. Reads omit those that cannot be decoded.
pub struct Table<T> {
    /// The first byte of every key.
    pub(crate) prefix: u8,
    pub(crate) codec: Codec<T>,
}

/// A record with its decoded value.
pub struct Row<T> {
    /// The stored key, bytes and revision.
    pub record: Record,
    /// The decoded value.
    pub value: T,
}

impl<T> Table<T> {
    /// The row with this ID on this node. An agent has none.
    pub fn get(&self, registry: &Registry, id: &[u8]) -> Option<Row<T>> {
        self.decode(&registry.index.find(&self.key(id))?)
    }

    /// The record with this ID, for a request. An agent fetches it from a node.
    pub fn lookup(&self, registry: &Registry, id: &[u8]) -> Option<Record> {
        registry.find_record(&self.key(id))
    }

    /// The number of records on this node.
    pub fn count(&self, registry: &Registry) -> usize {
        registry.index.count(self.prefix)
    }

    /// Up to `count` selected rows after the ID `after`, and whether there are more.
    pub fn page<U>(
        &self,
        registry: &Registry,
        after: Option<&[u8]>,
        count: usize,
        select: &dyn Fn(Row<T>) -> Option<U>,
    ) -> (Vec<U>, bool) {
        let mut page = Vec::new();
        for selected in self.rows(&registry.records(), after).filter_map(select) {
            if page.len() == count {
                return (page, true);
            }
            page.push(selected);
        }
        (page, false)
    }

    /// The rows of a snapshot in ID order, after the ID `after` if there is one.
    pub(crate) fn rows(&self, all: &Records, after: Option<&[u8]>) -> impl Iterator<Item = Row<T>> {
        // No key lies between a key and its extension by a zero byte.
        let first = self.key(&after.map(|id| [id, &[0]].concat()).unwrap_or_default());
        scan(all, &first, self.key(&[])).filter_map(|record| self.decode(record))
    }

    /// The undecoded records of a snapshot whose IDs begin with `start`.
    pub(crate) fn records<'a>(&self, all: &'a Records, start: &[u8]) -> Scan<'a> {
        scan(all, &self.key(start), self.key(start))
    }

    /// The row with this ID in a snapshot.
    pub(crate) fn read(&self, all: &Records, id: &[u8]) -> Option<Row<T>> {
        self.decode(all.get(&self.key(id))?)
    }

    /// Decodes a record; `None` for one of another table.
    pub fn decode(&self, record: &Record) -> Option<Row<T>> {
        let id = record.key().strip_prefix(&[self.prefix])?;
        Some(Row { value: (self.codec.decode)(id, record.value())?, record: record.clone() })
    }

    /// The write that stores a value unconditionally.
    pub fn put(&self, id: &[u8], value: &T) -> RecordWrite {
        RecordWrite { value: Some((self.codec.encode)(value).into()), ..self.delete(id) }
    }

    /// The write that deletes a record unconditionally.
    pub fn delete(&self, id: &[u8]) -> RecordWrite {
        RecordWrite { key: self.key(id), value: None, precondition: Precondition::Any }
    }

    /// The write that stores or deletes a value if the record still has `revision`, which is zero
    /// for an absent one.
    pub fn compare_and_swap(&self, id: &[u8], revision: u64, value: Option<&T>) -> RecordWrite {
        let precondition =
            if revision == 0 { Precondition::Absent } else { Precondition::Revision(revision) };
        let value = value.map(|value| (self.codec.encode)(value).into());
        RecordWrite { key: self.key(id), value, precondition }
    }

    pub(crate) fn key(&self, id: &[u8]) -> Bytes {
        [&[self.prefix], id].concat().into()
    }
}

impl<T> Row<T> {
    /// The key without its table's prefix.
    pub fn id(&self) -> &[u8] {
        self.record.key().get(1..).unwrap_or_default()
    }

    /// The write that deletes this row unless it has changed.
    pub fn deletion(&self) -> RecordWrite {
        let precondition = Precondition::Revision(self.record.revision());
        RecordWrite { precondition, ..deletion(self.record.key()) }
    }
}

/// The write that deletes a record, whatever its revision.
pub(crate) fn deletion(key: &[u8]) -> RecordWrite {
    RecordWrite { key: key.to_vec().into(), value: None, precondition: Precondition::Any }
}

/// Consecutive records. Boxed, so that the iterator is compiled once for all tables.
type Scan<'a> = Box<dyn Iterator<Item = &'a Record> + Send + 'a>;

fn scan<'a>(all: &'a Records, first: &[u8], prefix: Bytes) -> Scan<'a> {
    Box::new(all.starting_at(first).take_while(move |record| record.key().starts_with(&prefix)))
}
