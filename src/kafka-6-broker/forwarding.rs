//! Requests that the controller decides: the broker hands them on in an envelope, and hands the responses back
//! (`ForwardingManager`, KIP-590). A new one must be [`Rejectable`], and needs a line in `requests.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use faultline_protocol::ErrorCode;
use faultline_protocol::rpc::{Completion, PeerId, Reply, RpcClient, RpcError};
use faultline_protocol::wire::{self, RequestFrame};
use faultline_server::{Connections, Rejectable, ReplyTo};
use faultline_world::{Endpoint, Rng, Time, World};
use kafka_protocol::messages::{AllocateProducerIdsRequest, CreateTopicsRequest, EnvelopeRequest, TopicName};
use kafka_protocol::protocol::{Message, StrBytes};

use super::{Broker, BrokerOptions, rpc_config};

/// How long a forwarded request is tried (the forwarding channel's `retryTimeoutMs`).
const FORWARDING_TIMEOUT: Duration = Duration::from_secs(60);
/// The channel's reconnect backoff. It also disconnects from a controller that is not active.
const RECONNECT_BACKOFF: Duration = Duration::from_millis(50);

/// Who asks for something, and for what.
enum Origin {
    Client {
        to: ReplyTo,
        request: RequestFrame,
        /// Responds if the controller has not, in time.
        time_out: fn(&RequestFrame, ReplyTo, &mut Connections, &mut Endpoint),
    },
    /// Topics that a client asked for and that did not exist, and the request that creates them.
    AutoCreation(Vec<TopicName>, Bytes),
    /// The broker itself, for the producers that ask it for ids.
    ProducerIds(AllocateProducerIdsRequest),
}

struct Call {
    origin: Origin,
    deadline: Time,
}

pub(super) struct Forwarding {
    pub rpc: RpcClient<u64>,
    /// The active one, as far as is known.
    pub controller: PeerId,
    request_timeout: Duration,
    next_id: u64,
    in_flight: BTreeMap<u64, Call>,
    /// What a controller has refused that is not active, and until when it waits.
    held: Vec<Call>,
    held_until: Option<Time>,
    /// Topics being created automatically.
    pub creating: BTreeSet<TopicName>,
    pub rng: Rng,
}

impl Forwarding {
    pub fn new(world: &World, options: &BrokerOptions) -> Forwarding {
        let mut rpc = RpcClient::new(rpc_config(options, "forwarding", RECONNECT_BACKOFF), world.rng("forwarding"));
        Forwarding {
            controller: rpc.peer(&options.controllers[0].1),
            rpc,
            request_timeout: options.config.controller_socket_timeout,
            next_id: 0,
            in_flight: BTreeMap::new(),
            held: Vec::new(),
            held_until: None,
            creating: BTreeSet::new(),
            rng: world.rng("metadata-response"),
        }
    }

    pub fn deadline(&self) -> Option<Time> {
        Time::earliest([self.rpc.deadline(), self.held_until])
    }

    pub fn create_topics(
        &mut self,
        now: Time,
        names: Vec<TopicName>,
        request: &CreateTopicsRequest,
        net: &mut Endpoint,
    ) {
        let frame = wire::encode_request(request, CreateTopicsRequest::VERSIONS.max, 0, &StrBytes::default());
        self.begin(now, Origin::AutoCreation(names, frame), net);
    }

    pub fn allocate_producer_ids(&mut self, now: Time, request: AllocateProducerIdsRequest, net: &mut Endpoint) {
        self.begin(now, Origin::ProducerIds(request), net);
    }

    fn begin(&mut self, now: Time, origin: Origin, net: &mut Endpoint) {
        self.send(now, Call { origin, deadline: now + FORWARDING_TIMEOUT }, net);
    }

    fn send(&mut self, now: Time, call: Call, net: &mut Endpoint) {
        self.next_id += 1;
        let (id, controller) = (self.next_id, self.controller);
        let timeout = self.request_timeout.min(call.deadline.since(now));
        let frame = match &call.origin {
            Origin::Client { request, .. } => &request.frame,
            Origin::AutoCreation(_, frame) => frame,
            Origin::ProducerIds(request) => {
                self.rpc.send(now, controller, 0, request, timeout, id, net);
                self.in_flight.insert(id, call);
                return;
            }
        };
        let envelope = EnvelopeRequest::default().with_request_data(frame.clone()).with_request_principal(None);
        self.rpc.send(now, controller, 0, &envelope, timeout, id, net);
        self.in_flight.insert(id, call);
    }
}

impl Broker {
    pub(super) fn forward<R: Rejectable>(
        &mut self,
        now: Time,
        to: ReplyTo,
        request: &RequestFrame,
        net: &mut Endpoint,
    ) {
        if self.decode::<R>(to, request, net).is_some() {
            let origin = Origin::Client { to, request: request.clone(), time_out: time_out::<R> };
            self.background.forwarding.begin(now, origin, net);
        }
    }

    pub(super) fn on_forwarding_replies(&mut self, now: Time, replies: Vec<Completion<u64>>, net: &mut Endpoint) {
        for reply in replies {
            let Some(call) = self.background.forwarding.in_flight.remove(&reply.tag) else { continue };
            self.on_forwarding_reply(now, call, reply.result, net);
        }
    }

    fn on_forwarding_reply(&mut self, now: Time, call: Call, reply: Result<Reply, RpcError>, net: &mut Endpoint) {
        let forwarding = &mut self.background.forwarding;
        match (&call.origin, reply) {
            (Origin::ProducerIds(_), Ok(reply)) => {
                self.on_producer_ids(now, reply.decode::<AllocateProducerIdsRequest>().ok().as_ref());
            }
            (Origin::Client { .. } | Origin::AutoCreation(..), Ok(reply)) => {
                let response = reply.decode::<EnvelopeRequest>().ok().and_then(|envelope| envelope.response_data);
                if response.is_some() {
                    return self.end_forwarding(now, call.origin, response, net);
                }
                // NOT_CONTROLLER.
                forwarding.held.push(call);
                forwarding.held_until.get_or_insert(now + RECONNECT_BACKOFF);
            }
            // Kafka too sends it again, although it may have been processed.
            (_, Err(_)) if now < call.deadline => forwarding.send(now, call, net),
            (_, Err(_)) => self.end_forwarding(now, call.origin, None, net),
        }
    }

    /// Sends again what a controller has refused that was not active.
    pub(super) fn on_forwarding_timer(&mut self, now: Time, net: &mut Endpoint) {
        if self.background.forwarding.held_until.take_if(|until| *until <= now).is_none() {
            return;
        }
        for call in std::mem::take(&mut self.background.forwarding.held) {
            if now < call.deadline {
                self.background.forwarding.send(now, call, net);
            } else {
                self.end_forwarding(now, call.origin, None, net);
            }
        }
    }

    /// Hands the controller's response on; `None`: there was none in time.
    fn end_forwarding(&mut self, now: Time, origin: Origin, response: Option<Bytes>, net: &mut Endpoint) {
        match (origin, response) {
            (Origin::Client { to, .. }, Some(response)) => self.connections.respond_with(to, response.into(), net),
            (Origin::Client { to, request, time_out }, None) => time_out(&request, to, &mut self.connections, net),
            (Origin::AutoCreation(topics, _), _) => {
                for topic in &topics {
                    self.background.forwarding.creating.remove(topic);
                }
            }
            (Origin::ProducerIds(_), _) => self.on_producer_ids(now, None),
        }
    }
}

fn time_out<R: Rejectable>(request: &RequestFrame, to: ReplyTo, connections: &mut Connections, net: &mut Endpoint) {
    let request: R = request.body().expect("decoded when it came");
    connections.respond::<R>(to, &request.rejected(ErrorCode::RequestTimedOut, to.api_version), net);
}
