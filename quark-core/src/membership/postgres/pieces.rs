//! The table `quark.link`, through which links go between machines that cannot dial each other.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use crate::clients::postgres::{Access, Parameter, PostgresDatabase, PostgresError, PostgresLink, Row};
use crate::hints::{Hint, Hints};
use crate::relay::{Piece, PieceKind, PieceStore};
use crate::telemetry::{LINK, LogThrottle};
use crate::types::error::{Error, ErrorKind, Result};

const EXCHANGE: &str = "SELECT * FROM quark.exchange_pieces_2($1, $2, $3, $4, $5, $6, $7, $8)";
/// Has a row if the role lacks a privilege on the table.
const LACKING_GRANT: &str = "SELECT format('GRANT SELECT, INSERT, UPDATE, DELETE ON quark.link TO %I', current_user)
    FROM unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) p WHERE NOT has_table_privilege('quark.link', p) LIMIT 1";

/// A peer that has got a piece within this time is expected to look for further ones.
const ATTENTIVE_FOR: Duration = Duration::from_secs(60);

/// Has a connection of its own, which is opened on first use.
pub(super) struct PostgresPieces {
    link: PostgresLink,
    /// The snapshot of the last exchange that has taken all the pieces that it saw.
    seen: Mutex<Option<String>>,
    hints: Hints,
    /// When each peer was last sent a piece.
    peers: Mutex<HashMap<String, Instant>>,
    warnings: LogThrottle,
}

impl PostgresPieces {
    pub(super) fn new(database: Arc<PostgresDatabase>, hints: Hints) -> Self {
        Self {
            link: PostgresLink::new(database, false),
            seen: Mutex::default(),
            hints,
            peers: Mutex::default(),
            warnings: LogThrottle::default(),
        }
    }

    pub(super) fn seen(&self) -> Option<String> {
        self.seen.lock().expect("no panic while locked").clone()
    }

    /// Says how to give the role the privileges for the table, if it lacks one.
    pub(super) async fn lacking_grant(link: &PostgresLink) -> Option<String> {
        let rows = link.read(LACKING_GRANT, &[]).await.ok()?;
        let grant: &str = rows.first()?.try_get(0).ok()?;
        Some(format!(
            "links to other machines go through the table quark.link, which the role may not write; run: {grant}"
        ))
    }

    /// Returns the new snapshot and the pieces.
    async fn send_and_take(
        &self,
        own: &str,
        sent: &[Piece],
    ) -> std::result::Result<(String, Vec<Piece>), PostgresError> {
        fn each<'a, T>(sent: &'a [Piece], value: impl Fn(&'a Piece) -> T) -> Vec<T> {
            sent.iter().map(value).collect()
        }
        let seen = self.seen();
        let values: [&dyn Parameter; 8] = [
            &own,
            &seen.as_deref(),
            &each(sent, |piece| piece.peer.as_str()),
            &each(sent, |piece| piece.socket),
            &each(sent, |piece| piece.number),
            &each(sent, |piece| piece.kind as i32),
            &each(sent, Piece::is_urgent),
            &each(sent, |piece| piece.bytes.as_slice()),
        ];
        let rows = self.link.write(Access::Write, EXCHANGE, &values).await?;
        self.tell_peers(sent);
        let snapshot = rows.first().ok_or_else(|| PostgresError::unreadable("pieces"))?.try_get(0)?;
        Ok((snapshot, rows.iter().filter_map(piece_in).collect()))
    }

    /// Each hint wakes all listeners of the database, so the probes and pings of an idle cluster get none.
    fn tell_peers(&self, sent: &[Piece]) {
        let (mut peers, now) = (self.peers.lock().expect("no panic while locked"), Instant::now());
        peers.retain(|_, last| now < *last + ATTENTIVE_FOR);
        let needs_hint =
            |piece: &&Piece| peers.insert(piece.peer.clone(), now).is_none() || piece.is_urgent();
        self.hints.send(sent.iter().filter(needs_hint).map(|piece| Hint::new(&piece.peer)));
    }

    async fn explain(&self, error: PostgresError) -> Error {
        if error.is_forbidden()
            && let Some(problem) = Self::lacking_grant(&self.link).await
        {
            return Error::new(ErrorKind::Unauthenticated, problem);
        }
        Error::new(ErrorKind::Unreachable, format!("links cannot go through the table quark.link: {error}"))
    }
}

/// Returns `None` for the row that only has the snapshot.
fn piece_in(row: &Row) -> Option<Piece> {
    Some(Piece {
        peer: row.try_get(1).ok()?,
        socket: row.try_get(2).ok()?,
        number: row.try_get(3).ok()?,
        kind: PieceKind::from_number(row.try_get(4).ok()?)?,
        bytes: row.try_get(5).ok()?,
    })
}

impl PieceStore for PostgresPieces {
    fn exchange<'a>(&'a self, own: &'a str, sent: &'a [Piece]) -> BoxFuture<'a, Result<Vec<Piece>>> {
        async move {
            let (seen, taken) = match self.send_and_take(own, sent).await {
                Ok((snapshot, taken)) => (Some(snapshot), Ok(taken)),
                // The next statement may reach another server, with other transactions.
                Err(error) => (None, Err(self.explain(error).await)),
            };
            *self.seen.lock().expect("no panic while locked") = seen;
            taken
        }
        .boxed()
    }

    fn sweep(&self) -> BoxFuture<'_, ()> {
        async move {
            // A trouble that lasts also fails the exchanges, which report it.
            let rows = self.link.write(Access::Write, "SELECT quark.sweep_pieces_2()", &[]).await.unwrap_or_default();
            if let Some(size) = rows.first().and_then(|row| row.try_get::<_, &str>(0).ok())
                && self.warnings.allow().is_some()
            {
                tracing::warn!(target: LINK, size,
                    "the table quark.link is large and could not be emptied; end a transaction that holds back vacuum \
                     or has read the table, GRANT TRUNCATE on it, or give the silos listen");
            }
        }
        .boxed()
    }
}
