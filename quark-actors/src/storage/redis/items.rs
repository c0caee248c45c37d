//! The forms of generations and items in Redis, and the reads of them. The scripts in `lua` know the forms too.
//!
//! ```text
//! <cluster>:{1a3}:record:Room:7, the record
//!   life                             "<life><index>"
//! <cluster>:{1a3}:item-rows, a hash
//!   i:<life><key>                    the value
//!   l:Room:7                         the actor's generation, whose items its deletion or the next generation discards
//! <cluster>:{1a3}:item-index, a sorted set with the score 0
//!   i:<life><key>                    the order of the items
//!   g:<life>                         a generation whose items are yet to be swept
//!   g:<life><size><start><stop>      a range of keys, likewise; the size of <start> has 4 digits
//! ```
//!
//! The id of a generation has 16 hexadecimal digits.

use std::ops::Range;

use bytes::Bytes;
use quark_core::{RedisValue, Result};

use super::connection::LazyConnection;
use super::format;
use super::listing::items;
use super::script::{Part, Script, Table, flag, text};
use crate::storage::ActorKey;
use crate::storage::items::{Generation, ItemPage, PAGE_BYTES, Span};

pub(super) const ITEMS: &str = "item-rows";
pub(super) const ITEM_INDEX: &str = "item-index";

/// The maximum number of items in a page, because a script stops the server.
const MAX_PAGE: usize = 1_000;

pub(super) fn generation_id(generation: &Generation) -> Bytes {
    format!("{:016x}", generation.id).into()
}

pub(super) fn generation(generation: &Generation) -> Bytes {
    [&generation_id(generation)[..], &generation.index].concat().into()
}

pub(super) fn parse_generation(generation: &Bytes) -> Option<Generation> {
    let id = u64::from_str_radix(std::str::from_utf8(generation.get(..16)?).ok()?, 16).ok()?;
    Some(Generation { id, index: generation.slice(16..) })
}

pub(super) fn item_entry(generation_id: &[u8], key: &[u8]) -> Bytes {
    [b"i:", generation_id, key].concat().into()
}

pub(super) fn discard_entry(generation_id: &[u8], keys: &Range<Bytes>) -> Bytes {
    [b"g:", generation_id, format!("{:04}", keys.start.len()).as_bytes(), &keys.start, &keys.end]
        .concat()
        .into()
}

pub(super) async fn read(
    cluster: &str,
    connection: &LazyConnection,
    actor: &ActorKey,
    span: Span,
) -> Result<ItemPage> {
    let record = format::record_key(cluster, actor);
    let mut script = Script::new(cluster, Part::Span, vec![record.clone()]);
    script.table(actor.partition(), Table::Items);
    let Span { keys, most, is_reversed } = span;
    script.arguments([keys.start, keys.end, text(most.min(MAX_PAGE)), text(PAGE_BYTES), flag(is_reversed)]);
    let found = connection.read(vec![script.command()]).await?;
    found.first().and_then(parse_page).ok_or_else(|| connection.unreadable("collection", &record))
}

fn parse_page(page: &RedisValue) -> Option<ItemPage> {
    let [RedisValue::Bytes(generation), RedisValue::Integer(has_more @ (0 | 1)), found @ ..] = items(page)?
    else {
        return None;
    };
    if generation.is_empty() {
        return found.is_empty().then(ItemPage::default);
    }
    let item = |pair: &[RedisValue]| match pair {
        [RedisValue::Bytes(key), RedisValue::Bytes(value)] => Some((key.clone(), value.clone())),
        _ => None,
    };
    let items = found.chunks(2).map(item).collect::<Option<_>>()?;
    Some(ItemPage { generation: Some(parse_generation(generation)?), items, has_more: *has_more == 1 })
}
