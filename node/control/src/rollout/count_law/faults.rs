//! What goes wrong with clients, keys and nodes.

use std::sync::atomic::Ordering::Relaxed;

use meridian_model::Version;
use meridian_serve::adoption::SavedRegistries;

use super::bugs::Bug;
use super::fleet::{Client, Connection, EDGE, Fault, Kind, NODES, POLL_INTERVAL_S, Tracked, World};
use super::keys::SHARED_KEY;
use crate::rollout::ended_keys::KEY_CHANGE_MS;

/// The lead of another history. No run publishes as many versions.
const JUMP: Version = 1_000;

impl World {
    /// The edge, or a client that was sent away, takes a version of another history. This history then publishes.
    pub(super) fn visit_other_history(&mut self) {
        let number = self.random.usize(..self.clients.len());
        if self.random.u8(..4) == 0 {
            self.servers[EDGE].serves = self.version + JUMP;
        } else if let Client { fault: None, has_ended: false, .. } = self.clients[number] {
            if let Some(index) = self.connection_of(number) {
                self.connections.remove(index).tracked.send_away();
            }
            self.clients[number].holds = self.version + JUMP;
        }
        self.publish();
    }

    /// All nodes reach the highest version that any reader holds, so they have only lagged.
    pub(super) fn catch_up(&mut self) {
        let held = self.clients.iter().map(|client| client.holds).chain([self.servers[EDGE].serves]);
        self.version = held.fold(self.version, Version::max);
        self.cut_off = None;
        self.replicate();
    }

    /// A node crashes or stops in order, and starts with what it has saved. A hung client does not notice that.
    /// An edge that has handed its registries over starts empty, so that also stands for one that never returns.
    pub(super) fn restart_node(&mut self) {
        let node = self.random.usize(..NODES);
        let is_crash = self.random.bool();
        let mut open = Vec::new();
        for connection in self.connections.extract_if(.., |it| it.server == node) {
            let is_alive = connection.dead_since_s.is_none();
            let client = &mut self.clients[connection.client];
            if is_alive && client.fault == Some(Fault::Hangs) {
                client.fault = Some(Fault::Away);
            }
            if is_alive && !is_crash { connection.tracked.send_away() } else { open.push(connection) }
        }
        if node == EDGE && !is_crash {
            self.hand_over();
        }
        self.delay_clients();
        let saved = match self.bug {
            Some(Bug::RestartLosesRoster) => SavedRegistries::lost(),
            _ => self.servers[node].clients.save(),
        };
        drop(open);
        let down_s = self.random.u64(..4);
        self.now_s.fetch_add(down_s, Relaxed);
        self.servers[node].clients = self.boot();
        self.servers[node].clients.restore(saved, down_s * 1_000);
        self.publish();
    }

    fn hand_over(&mut self) {
        let upstream = &self.servers[self.random.usize(..EDGE)].clients;
        let edge = &self.servers[EDGE].clients;
        if self.bug != Some(Bug::EdgeTakesRostersAlong) {
            assert!(upstream.take_over(&edge.handover(), &[], &self.keys.directory()));
        }
        if self.bug != Some(Bug::EdgeKeepsHandedRosters) {
            edge.set_handed_over();
        }
    }

    /// Some clients without a stream are slow to ask again, as pollers and refused clients are.
    fn delay_clients(&mut self) {
        for number in 0..self.clients.len() {
            let has_stream = self.connection_of(number).is_some();
            let client = &mut self.clients[number];
            let may_pause = matches!(client.fault, None | Some(Fault::Refused)) && client.holds > 0;
            if may_pause && !has_stream && client.agent.is_none() && self.random.bool() {
                client.fault = Some(Fault::Away);
                client.fault_until_s = self.now_s.load(Relaxed) + POLL_INTERVAL_S;
            }
        }
    }

    /// An operator ends a faulty client. An agent or `follow` starts again in the same place.
    pub(super) fn kill_faulty_client(&mut self) {
        let faulty = (0..self.clients.len()).filter(|number| self.clients[*number].fault.is_some());
        let Some(number) = self.random.choice(faulty.collect::<Vec<_>>()) else { return };
        let Client { kind, agent, fault, .. } = self.clients[number];
        match kind {
            Kind::Agent(own) => {
                // The count cannot know the applications that do not return to a restarted agent.
                self.clients.iter_mut().filter(|it| it.agent == Some(own)).for_each(|it| it.fault = None);
                self.connections.retain(|it| it.server != own);
                self.servers[own].clients = self.boot();
            }
            Kind::Reporter => {}
            _ if self.connection_of(number).is_some() => self.clients[number].has_ended = true,
            _ => return,
        }
        // An agent is on the same host, so it sees each connection close.
        let closes =
            |it: &mut Connection| it.client == number && (it.dead_since_s.is_none() || agent.is_some());
        let closed: Vec<_> = self.connections.extract_if(.., closes).collect();
        if self.bug == Some(Bug::EndedStillRejects) && fault == Some(Fault::Rejects) {
            self.kept.extend(closed);
        }
        let client = &mut self.clients[number];
        client.fault = None;
        client.id = self.random.u64(1..);
        if self.bug == Some(Bug::RestartChangesName) {
            client.name = client.id;
        }
    }

    /// Lets one thing happen to a healthy client.
    pub(super) fn disturb(&mut self) {
        let now_s = self.now_s.load(Relaxed);
        let number = self.random.usize(..self.clients.len());
        let Client { kind, fault: None, has_ended: false, .. } = self.clients[number] else { return };
        let absence = self.random.choice([Fault::Away, Fault::Refused]).unwrap();
        let fault = match (self.random.u8(..6), self.connection_of(number)) {
            (_, None) => absence,
            (0, _) => Fault::Hangs,
            (1, _) if matches!(kind, Kind::Reporter | Kind::Released) => Fault::Rejects,
            (1, _) if matches!(kind, Kind::Agent(_)) => Fault::OtherFounding,
            (2, Some(index)) if kind != Kind::BehindNat => {
                self.connections[index].dead_since_s = Some(now_s);
                absence
            }
            (3, Some(index)) if !matches!(kind, Kind::Agent(_)) => {
                self.connections.remove(index);
                // An agent sees its dead connections close too.
                self.connections.retain(|it| it.client != number || it.server < NODES);
                self.clients[number].has_ended = true;
                return self.start_any(None);
            }
            (_, Some(index)) => {
                let connection = self.connections.remove(index);
                if self.bug != Some(Bug::SentAwayHasLeft) {
                    connection.tracked.send_away();
                }
                absence
            }
        };
        self.clients[number].fault = Some(fault);
        self.clients[number].fault_until_s = now_s + self.random.choice([1, 2, 5, 20, 100]).unwrap();
    }

    /// The key of a client expires or is revoked, and the client has a valid one after this time.
    /// Or an operator revokes the key to be rid of the client.
    pub(super) fn end_key(&mut self, seconds: u64) {
        let Some(number) = self.deny_any(seconds) else { return };
        let client = &mut self.clients[number];
        let renews_key = matches!(client.kind, Kind::Reporter | Kind::Agent(_));
        if renews_key && seconds * 1_000 < KEY_CHANGE_MS && self.random.bool() {
            return self.keys.revoke(client.key);
        }
        // The applications have the new key, and the agent gets it late. Meanwhile it may find no node.
        if matches!(client.kind, Kind::Agent(_)) && self.random.u8(..4) > 0 {
            client.fault_until_s += KEY_CHANGE_MS / 1_000;
            if seconds * 1_000 < KEY_CHANGE_MS && self.random.bool() {
                client.fault = Some(Fault::Away);
            }
            let mut key = client.key;
            for _ in 0..self.random.u8(1..=3) {
                key = self.keys.rotate_and_revoke(key, &mut self.random);
            }
            return;
        }
        // A poller stays in the count until its polls are overdue, and the applications of an agent run on.
        if matches!(client.kind, Kind::Poller | Kind::Agent(_)) || self.random.u8(..3) > 0 {
            return self.keys.expire(client.key);
        }
        self.keys.revoke(client.key);
        self.unwanted.push(client.key);
        client.fault = None;
        client.has_ended = true;
        self.given_up_at_s = self.now_s.load(Relaxed) + KEY_CHANGE_MS / 1_000;
    }

    /// The members start without their registries, and may lack one key for this time. A recovery keeps the first registry.
    pub(super) fn restore(&mut self, seconds: u64) {
        let lost = self.random.bool().then(|| self.deny_any(seconds)).flatten();
        self.keys.restore(lost.map(|number| self.clients[number].key));
        for node in 0..EDGE {
            let survives = node == 0 && self.random.bool();
            let saved = if survives { self.servers[node].clients.save() } else { SavedRegistries::lost() };
            self.servers[node].clients = self.boot();
            self.servers[node].clients.restore(saved, 0);
        }
        for connection in self.connections.extract_if(.., |it| it.server < EDGE) {
            let client = &mut self.clients[connection.client];
            if connection.dead_since_s.is_none() {
                client.fault = Some(Fault::Away);
                client.fault_until_s = self.now_s.load(Relaxed) + self.random.choice([1, 300]).unwrap();
            }
        }
    }

    /// Sends away a healthy client that has a key of its own, and returns its number.
    fn deny_any(&mut self, seconds: u64) -> Option<usize> {
        let is_fit =
            |it: &Client| it.key != SHARED_KEY && it.holds > 0 && it.fault.is_none() && !it.has_ended;
        let fit = (0..self.clients.len()).filter(|number| is_fit(&self.clients[*number]));
        let number = self.random.choice(fit.collect::<Vec<_>>())?;
        for connection in self.connections.extract_if(.., |it| it.client == number) {
            match connection.tracked {
                // A dead stream without a name would pass for a second client if the node sent it away.
                Tracked::Stream(mut stream) if connection.dead_since_s.is_some() => stream.is_lost = true,
                tracked => tracked.send_away(),
            }
        }
        self.clients[number].fault = Some(Fault::Denied);
        self.clients[number].fault_until_s = self.now_s.load(Relaxed) + seconds;
        Some(number)
    }
}
