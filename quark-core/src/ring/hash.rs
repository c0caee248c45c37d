//! Positions on the ring: the first four bytes of MD5.

use md5::{Digest as _, Md5};

use super::position_cache;

/// Returns the position of `text` on the ring.
#[must_use]
pub fn hash(text: &str) -> u32 {
    hash_parts(&[text.as_bytes()])
}

/// Returns the position of an actor: `hash("{actor_type}:{actor_id}")`. Recent results are cached.
#[must_use]
pub fn hash_actor(actor_type: &str, actor_id: &str) -> u32 {
    position_cache::position(actor_type, actor_id, || {
        hash_parts(&[actor_type.as_bytes(), b":", actor_id.as_bytes()])
    })
}

fn hash_parts(parts: &[&[u8]]) -> u32 {
    let mut md5 = Md5::new();
    for part in parts {
        md5.update(part);
    }
    let digest = md5.finalize();
    u32::from_le_bytes([digest[0], digest[1], digest[2], digest[3]])
}
