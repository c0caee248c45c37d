//! Applies new views and the health of the membership to the router and the transport.

use std::sync::Arc;

use super::peer_lookup::Routes;
use super::router::Router;
use crate::membership::{MembershipEvent, View};
use crate::silo_info::SiloStatus;

impl Router {
    /// Applies a new view. Requests are routed according to it from now on, including those not sent yet.
    pub(crate) fn set_view(&self, view: Arc<View>) {
        self.engine.set_incarnation(self.membership.incarnation());
        let before = self.routes.swap(Arc::new(Routes::new(view.clone(), self.engine.local())));
        for event in view.events_since(&before.view) {
            if before.view.version() > 0 {
                self.record_event(&event);
            }
            match event {
                MembershipEvent::Joined(info) | MembershipEvent::Updated(info) => {
                    self.engine.update_peer(&info);
                    if info.status == SiloStatus::ShuttingDown {
                        self.engine.reroute_outbox(info.silo_id.as_str());
                    }
                }
                MembershipEvent::Left(info) => self.engine.remove_peer(info.silo_id.as_str()),
            }
        }
        self.update_ownership();
        self.followed.send_replace(view.version());
    }

    fn record_event(&self, event: &MembershipEvent) {
        let events = &self.engine.metrics().events;
        match event {
            MembershipEvent::Left(info) if info.status != SiloStatus::ShuttingDown => {
                events.lost(info.silo_id.as_str());
            }
            _ => events.add("membership", event.to_string()),
        }
    }

    /// Applies new views until the membership ends.
    pub(crate) async fn follow_views(self: Arc<Self>) {
        let mut views = self.membership.watch();
        loop {
            let view = views.borrow_and_update().clone();
            self.set_view(view);
            if views.changed().await.is_err() {
                return;
            }
        }
    }

    /// Follows changes of health until the membership ends.
    pub(crate) async fn follow_health(self: Arc<Self>) {
        let mut health = self.membership.watch_health();
        loop {
            let is_isolated = health.borrow_and_update().is_isolated();
            self.engine.set_serving(!is_isolated);
            if health.changed().await.is_err() {
                return;
            }
            self.engine.metrics().events.add("health", health.borrow().to_string());
        }
    }
}
