//! Provider for `memory://name`: silos of one process that use the same name see each other at once. For tests, and for
//! programs that run several silos in one process.
//!
//! There is no I/O. Each join and leave publishes the new view to all subscribers under the cluster's lock, so that all
//! see the same changes in the same order. With a lag, each subscriber sees them a little later, as with other
//! providers.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::mpsc;

use super::weight_and_drain::SiloUpdate;
use super::{MembershipConfig, Provider, ProviderFuture, Role, ViewPublisher};
use crate::silo_info::SiloInfo;
use crate::silo_info::probe_result::Prober;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::names::SiloId;

/// Clusters are never removed, because incarnations must grow across restarts of a silo.
static CLUSTERS: LazyLock<Mutex<Clusters>> = LazyLock::new(Mutex::default);

/// The keys are the cluster's name and the name in the URL.
type Clusters = HashMap<(String, String), Arc<Mutex<MemoryCluster>>>;

#[derive(Default)]
struct MemoryCluster {
    silos: BTreeMap<SiloId, Arc<SiloInfo>>,
    /// The highest incarnation of each id so far.
    incarnations: BTreeMap<SiloId, u64>,
    /// Counts the changes.
    version: u64,
    subscribers: BTreeMap<SubscriberId, Subscriber>,
    next_subscriber_id: SubscriberId,
}

type SubscriberId = u64;

/// The version number of a change, and all silos after it.
type VersionedSilos = (u64, Vec<Arc<SiloInfo>>);

struct Subscriber {
    views: OrderedViews,
    /// The channel to the task that delays changes; `None` without a lag.
    delayed: Option<mpsc::UnboundedSender<VersionedSilos>>,
}

/// A publisher that skips changes older than the last published version.
#[derive(Clone)]
struct OrderedViews {
    views: ViewPublisher,
    latest: Arc<AtomicU64>,
}

impl OrderedViews {
    fn publish(&self, (version, silos): VersionedSilos) {
        if self.latest.fetch_max(version, Ordering::AcqRel) < version {
            self.views.publish(silos);
        }
    }
}

impl Subscriber {
    fn new(views: ViewPublisher, lag: Duration) -> Self {
        let views = OrderedViews { views, latest: Arc::default() };
        if lag.is_zero() {
            return Self { views, delayed: None };
        }
        let (sender, mut receiver) = mpsc::unbounded_channel::<VersionedSilos>();
        let later = views.clone();
        // Ends when the subscriber is removed.
        tokio::spawn(async move {
            while let Some(change) = receiver.recv().await {
                tokio::time::sleep(lag.mul_f64(fastrand::f64())).await;
                later.publish(change);
            }
        });
        Self { views, delayed: Some(sender) }
    }

    fn notify(&self, change: VersionedSilos) {
        match &self.delayed {
            None => self.views.publish(change),
            Some(task) => drop(task.send(change)),
        }
    }
}

impl MemoryCluster {
    fn join(
        &mut self,
        role: Role,
        views: ViewPublisher,
        lag: Duration,
    ) -> Result<(SubscriberId, Option<Arc<SiloInfo>>)> {
        let silo = match role {
            Role::Member(info) => Some(self.add_silo(info)?),
            Role::Observer(_) => None,
        };
        let subscriber_id = self.next_subscriber_id;
        self.next_subscriber_id += 1;
        // The new subscriber gets the complete view at once, the others are notified.
        views.publish(self.silos.values().cloned());
        self.publish();
        self.subscribers.insert(subscriber_id, Subscriber::new(views, lag));
        Ok((subscriber_id, silo))
    }

    fn add_silo(&mut self, mut info: SiloInfo) -> Result<Arc<SiloInfo>> {
        if let Some(other) = self.silos.get(&info.silo_id) {
            return Err(Error::new(
                ErrorKind::IdInUse,
                format!("silo {:?} lives at {}", info.silo_id, other.endpoint),
            ));
        }
        let incarnation = self.incarnations.entry(info.silo_id.clone()).or_default();
        *incarnation += 1;
        info.incarnation = *incarnation;
        let info = Arc::new(info);
        self.silos.insert(info.silo_id.clone(), info.clone());
        Ok(info)
    }

    fn publish(&mut self) {
        self.version += 1;
        for subscriber in self.subscribers.values() {
            subscriber.notify(self.latest());
        }
    }

    fn latest(&self) -> VersionedSilos {
        (self.version, self.silos.values().cloned().collect())
    }
}

pub(super) struct MemoryMembership {
    cluster: Arc<Mutex<MemoryCluster>>,
    lag: Duration,
    registration: Mutex<Option<Registration>>,
}

struct Registration {
    subscriber_id: SubscriberId,
    silo: Option<SiloId>,
}

impl MemoryMembership {
    pub(super) fn new(name: &str, lag: Duration, config: &MembershipConfig) -> Self {
        let mut clusters = CLUSTERS.lock().expect("no panic while locked");
        let cluster = clusters.entry((config.cluster.clone(), name.to_owned())).or_default().clone();
        Self { cluster, lag, registration: Mutex::new(None) }
    }

    fn cluster(&self) -> MutexGuard<'_, MemoryCluster> {
        self.cluster.lock().expect("no panic while locked")
    }

    fn leave(&self) {
        let Some(registration) = self.registration.lock().expect("no panic while locked").take() else {
            return;
        };
        let mut cluster = self.cluster();
        cluster.subscribers.remove(&registration.subscriber_id);
        if let Some(silo) = registration.silo {
            cluster.silos.remove(&silo);
            cluster.publish();
        }
    }
}

/// Yields to tasks woken by a new view. On a single-threaded runtime all other silos have then seen the change when a
/// start or stop returns, which tests rely on.
async fn yield_to_subscribers() {
    tokio::task::yield_now().await;
}

impl Provider for MemoryMembership {
    fn start(&self, role: Role, views: ViewPublisher, _: Arc<dyn Prober>) -> ProviderFuture<'_, u64> {
        Box::pin(async move {
            let (subscriber_id, silo) = self.cluster().join(role, views, self.lag)?;
            let incarnation = silo.as_ref().map_or(0, |info| info.incarnation);
            let silo = silo.map(|info| info.silo_id.clone());
            *self.registration.lock().expect("no panic while locked") =
                Some(Registration { subscriber_id, silo });
            yield_to_subscribers().await;
            Ok(incarnation)
        })
    }

    fn announce(&self, update: SiloUpdate) -> ProviderFuture<'_> {
        Box::pin(async move {
            let registration = self.registration.lock().expect("no panic while locked");
            if let Some(silo) = registration.as_ref().and_then(|registration| registration.silo.as_ref()) {
                let mut cluster = self.cluster();
                if let Some(info) = cluster.silos.get_mut(silo) {
                    update.apply(Arc::make_mut(info));
                }
                cluster.publish();
            }
            Ok(())
        })
    }

    fn refresh(&self) -> ProviderFuture<'_> {
        let registration = self.registration.lock().expect("no panic while locked");
        let cluster = self.cluster();
        let own = registration.as_ref().and_then(|own| cluster.subscribers.get(&own.subscriber_id));
        if let Some(subscriber) = own {
            subscriber.views.publish(cluster.latest());
        }
        Box::pin(std::future::ready(Ok(())))
    }

    fn stop(&self) -> ProviderFuture<'_> {
        Box::pin(async move {
            self.leave();
            yield_to_subscribers().await;
            Ok(())
        })
    }

    fn suspect(&self, _: &SiloInfo) {}
}

impl Drop for MemoryMembership {
    fn drop(&mut self) {
        self.leave();
    }
}
