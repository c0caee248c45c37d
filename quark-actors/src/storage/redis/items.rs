//! The forms of lives and items in Redis, and the reads of them. The forms are frozen, and the scripts in `lua` know them too.
//!
//! ```text
//! <cluster>:{1a3}:state:Room:7, the record
//!   life                             "<life><index>"
//! <cluster>:{1a3}:items, a hash
//!   i:<life><key>                    the value
//!   l:Room:7                         the actor's last life. A deletion by Quark 0.1.0 leaves it, and the next life discards it
//! <cluster>:{1a3}:item-index, a sorted set with the score 0
//!   i:<life><key>                    the order of the items
//!   g:<life>                         a life whose items are yet to be swept
//!   g:<life><size><start><stop>      a range of keys, likewise; the size of <start> has 4 digits
//! ```
//!
//! The id of a life has 16 hexadecimal digits.

use std::ops::Range;

use bytes::Bytes;
use quark_core::{RedisValue, Result};

use super::connection::LazyConnection;
use super::format;
use super::listing::items;
use super::script::{Part, Script, Table, flag, text};
use crate::storage::ActorKey;
use crate::storage::items::{ItemPage, Life, PAGE_BYTES, Span};

pub(super) const ITEMS: &str = "items";
pub(super) const ITEM_INDEX: &str = "item-index";

/// The maximum number of items in a page, because a script stops the server.
const MAX_PAGE: usize = 1_000;

pub(super) fn life_id(life: &Life) -> Bytes {
    format!("{:016x}", life.id).into()
}

pub(super) fn life(life: &Life) -> Bytes {
    [&life_id(life)[..], &life.index].concat().into()
}

pub(super) fn parse_life(life: &Bytes) -> Option<Life> {
    let id = u64::from_str_radix(std::str::from_utf8(life.get(..16)?).ok()?, 16).ok()?;
    Some(Life { id, index: life.slice(16..) })
}

pub(super) fn item_entry(life_id: &[u8], key: &[u8]) -> Bytes {
    [b"i:", life_id, key].concat().into()
}

pub(super) fn discard_entry(life_id: &[u8], keys: &Range<Bytes>) -> Bytes {
    [b"g:", life_id, format!("{:04}", keys.start.len()).as_bytes(), &keys.start, &keys.end].concat().into()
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
    let [RedisValue::Bytes(life), RedisValue::Integer(has_more @ (0 | 1)), found @ ..] = items(page)? else {
        return None;
    };
    if life.is_empty() {
        return found.is_empty().then(ItemPage::default);
    }
    let item = |pair: &[RedisValue]| match pair {
        [RedisValue::Bytes(key), RedisValue::Bytes(value)] => Some((key.clone(), value.clone())),
        _ => None,
    };
    let items = found.chunks(2).map(item).collect::<Option<_>>()?;
    Some(ItemPage { life: Some(parse_life(life)?), items, has_more: *has_more == 1 })
}
