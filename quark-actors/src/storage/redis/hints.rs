//! Hints through a channel of Redis. A user who may not use that polls.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use quark_core::hints::HintChannel;
use quark_core::{RedisClient, RedisCommand};

use super::connection::LazyConnection;

pub(super) struct RedisHints {
    client: RedisClient,
    connection: Arc<LazyConnection>,
    channel: String,
}

impl RedisHints {
    pub(super) fn new(client: RedisClient, connection: Arc<LazyConnection>, cluster: &str) -> Self {
        Self { client, connection, channel: format!("{cluster}:hints") }
    }
}

impl HintChannel for RedisHints {
    fn send(&self, text: String) -> BoxFuture<'_, bool> {
        let publish = RedisCommand::new("PUBLISH").arg(&self.channel).arg(text);
        Box::pin(async move { self.connection.send(vec![publish], 0).await.iter().all(Result::is_ok) })
    }

    fn listen(&self) -> BoxFuture<'_, Option<BoxStream<'static, String>>> {
        Box::pin(self.client.subscribe(self.channel.clone()))
    }

    fn has_partitions(&self) -> bool {
        true
    }
}
