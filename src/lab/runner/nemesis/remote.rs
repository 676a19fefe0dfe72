//! Faults in a run with two clusters. There is one schedule, and each cluster's judge hears what
//! hits its machines.

use faultline_scenario::{FailoverOffsets, MIRROR, Machines as _, Target};
use faultline_trace::{MirrorEvent, SUPERVISOR, TraceKind};
use faultline_world::Time;

use super::{ClusterView as _, Nemesis};

impl Nemesis {
    /// For `machines`, this returns only those at the site of the target.
    pub(super) fn across(&self, target: &Target) -> Vec<String> {
        let Some(remote) = &self.remote else { return Vec::new() };
        let recorder = &remote.cluster.recorder;
        let hosts =
            |machines: Vec<String>| machines.iter().map(|machine| recorder.host(machine)).collect();
        match target {
            Target::Mirror => vec![MIRROR.to_owned()],
            Target::Remote(inner) => hosts(remote.resolve(inner)),
            Target::Cluster(name) if recorder.local(&format!("{name}/")).is_some() => {
                hosts(remote.cluster.server_machines())
            }
            Target::Cluster(_) => self.cluster.server_machines(),
            _ => [self.remote_servers(), hosts(remote.schedule.clients.clone())].concat(),
        }
    }

    /// The servers of the target, and the mirror.
    pub(super) fn remote_servers(&self) -> Vec<String> {
        let Some(remote) = &self.remote else { return Vec::new() };
        let servers = remote
            .cluster
            .server_machines()
            .into_iter()
            .map(|it| remote.cluster.recorder.host(&it));
        servers.chain([MIRROR.to_owned()]).collect()
    }

    pub(super) fn note_in_its_cluster(&self, now: Time, host: &str, what: TraceKind) {
        let remote = self.remote.as_ref().map(|remote| &remote.cluster.recorder);
        let there = remote.and_then(|recorder| Some((recorder, recorder.local(host)?)));
        let (recorder, machine) = there.unwrap_or((&self.cluster.recorder, host));
        recorder.state().push_because(now, machine.into(), what, self.cause());
    }

    /// Tells the judge of the target of a fault that names some of its machines, or the mirror.
    pub(super) fn note_on_target(
        &self,
        now: Time,
        hosts: &[String],
        what: impl FnOnce(Vec<String>) -> TraceKind,
    ) {
        let Some(remote) = &self.remote else { return };
        let recorder = &remote.cluster.recorder;
        let own = hosts
            .iter()
            .filter_map(|host| recorder.local(host).or((host == MIRROR).then_some(MIRROR)));
        let own = Vec::from_iter(own.map(str::to_owned));
        if !own.is_empty() {
            recorder.state().push(now, SUPERVISOR, what(own));
        }
    }

    /// Each client ends at its next step, and the supervisor then starts its successor.
    pub(super) fn begin_failover(&mut self, offsets: FailoverOffsets) {
        let (testbed, mut state) = (&self.cluster.testbed, self.cluster.recorder.state());
        if let Some(since) = state.mirroring.out_of_service {
            let ms = testbed.now().since(since).as_millis() as u64;
            let what = TraceKind::Mirror(MirrorEvent::OutOfService { ms });
            state.push(testbed.now(), SUPERVISOR, what);
        }
        state.push(testbed.now(), SUPERVISOR, TraceKind::Mirror(MirrorEvent::FailedOver));
        state.mirroring.failover = Some((testbed.now(), offsets));
        state.absent.insert(MIRROR.to_owned());
        drop(state);
        testbed.kill(MIRROR);
        for client in self.schedule.clients.clone() {
            self.resume(&client);
            self.cluster.testbed.terminate(&client);
        }
    }
}
