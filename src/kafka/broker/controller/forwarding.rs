//! Forwards requests to the controller in an envelope, and returns its responses
//! (`ForwardingManager`, KIP-590). A forwarded request must be [`Rejectable`], and needs a line in
//! `apis/mod.rs`.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use faultline_protocol::ErrorCode;
use faultline_protocol::observe::{BrokerEvent, Observation};
use faultline_protocol::rpc::{Completion, Reply};
use faultline_protocol::wire;
use faultline_server::{Connections, Rejectable};
use faultline_world::{Endpoint, Time};
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, CreateTopicsRequest, EnvelopeRequest, TopicName,
};
use kafka_protocol::protocol::{Message, StrBytes};

use super::ControllerChannel;
use super::producer_ids::ProducerIdManager;
use crate::apis::Incoming;
use crate::apis::admin::{creatable_topic, is_internal};
use crate::channels::Wakeup;
use crate::context::Context;

/// The time limit for retrying a request (the forwarding channel's `retryTimeoutMs`).
const FORWARDING_TIMEOUT: Duration = Duration::from_secs(60);
/// The broker's `request.timeout.ms`, sent in the CreateTopics request for automatic topics.
const REQUEST_TIMEOUT_MS: i32 = 30_000;

/// The source of a request.
enum Origin {
    Client {
        incoming: Incoming,
        /// Responds with REQUEST_TIMED_OUT when the controller has not responded in time.
        time_out: fn(&Incoming, &mut Connections, &mut Endpoint),
    },
    /// The missing topics that a client asked for, and the request that creates them.
    AutoCreation(Vec<TopicName>, Bytes),
    /// The broker needs a new block of producer ids.
    ProducerIds(AllocateProducerIdsRequest),
}

/// A request to the controller, which is retried until its deadline.
pub(crate) struct ForwardedRequest {
    origin: Origin,
    deadline: Time,
}

pub(crate) struct ForwardingManager {
    pub channel: ControllerChannel<ForwardedRequest>,
    request_timeout: Duration,
    /// The requests that an inactive controller has rejected. They are retried at `held_until`.
    held: Vec<ForwardedRequest>,
    held_until: Option<Time>,
    /// The topics that are being created automatically.
    creating: BTreeSet<TopicName>,
    /// The internal topics that the controller has refused to create.
    rejected: BTreeSet<TopicName>,
    pub producer_ids: ProducerIdManager,
}

impl ForwardingManager {
    pub fn new(cx: &Context) -> ForwardingManager {
        ForwardingManager {
            channel: ControllerChannel::new(cx, "forwarding"),
            request_timeout: cx.options.config.controller_socket_timeout,
            held: Vec::new(),
            held_until: None,
            creating: BTreeSet::new(),
            rejected: BTreeSet::new(),
            producer_ids: ProducerIdManager::default(),
        }
    }

    pub fn deadline(&self) -> Option<Time> {
        Time::earliest([self.channel.rpc.deadline(), self.held_until])
    }

    /// Forwards a client's request, which must decode as `R`.
    pub fn forward<R: Rejectable>(&mut self, now: Time, incoming: &Incoming, net: &mut Endpoint) {
        let origin = Origin::Client { incoming: incoming.clone(), time_out: time_out::<R> };
        self.begin(now, origin, net);
    }

    /// Asks the controller to create those topics that are not being created already
    /// (`DefaultAutoTopicCreationManager`).
    pub fn auto_create(&mut self, cx: &Context, mut names: Vec<TopicName>, net: &mut Endpoint) {
        names.retain(|name| self.creating.insert(name.clone()));
        if names.is_empty() {
            return;
        }

        let request =
            CreateTopicsRequest::default().with_timeout_ms(REQUEST_TIMEOUT_MS).with_topics(
                names.iter().map(|name| creatable_topic(name, &cx.options.config)).collect(),
            );
        let frame = wire::encode_request(
            &request,
            CreateTopicsRequest::VERSIONS.max,
            0,
            &StrBytes::default(),
        );
        self.begin(cx.now, Origin::AutoCreation(names, frame), net);
    }

    /// Asks the controller for the next block of producer ids.
    pub fn allocate_producer_ids(&mut self, cx: &Context, net: &mut Endpoint) {
        let request = AllocateProducerIdsRequest::default()
            .with_broker_id(cx.env.id.0.into())
            .with_broker_epoch(cx.env.broker_epoch.0);
        self.begin(cx.now, Origin::ProducerIds(request), net);
    }

    /// Delivers the controller's responses, and retries requests until their deadline.
    pub fn poll(&mut self, cx: &mut Context, wakeup: &mut Wakeup<'_>, net: &mut Endpoint) {
        for Completion { tag: call, result, .. } in wakeup.poll(cx.now, &mut self.channel.rpc, net)
        {
            match result {
                Ok(reply) => self.on_response(cx, call, &reply, net),
                // Kafka also retries, although the controller may have processed the request.
                Err(_) => {
                    self.channel.forget_controller();
                    self.retry(cx, call, net);
                }
            }
        }

        if wakeup.is_timer() && self.held_until.is_some_and(|until| until <= cx.now) {
            self.held_until = None;
            for call in std::mem::take(&mut self.held) {
                self.retry(cx, call, net);
            }
        }
    }

    fn on_response(
        &mut self,
        cx: &mut Context,
        call: ForwardedRequest,
        reply: &Reply,
        net: &mut Endpoint,
    ) {
        if let Origin::ProducerIds(_) = call.origin {
            let response = reply.decode::<AllocateProducerIdsRequest>().ok();
            if response.as_ref().is_none_or(|response| response.error_code != 0) {
                self.channel.forget_controller();
            }
            self.producer_ids.on_block(cx.now, response.as_ref());
        } else if let Some(response) =
            reply.decode::<EnvelopeRequest>().ok().and_then(|r| r.response_data)
        {
            self.finish(cx, call.origin, Some(response), net);
        } else {
            // The error is NOT_CONTROLLER. Kafka then disconnects, so the retry waits as long as a
            // reconnect.
            self.channel.forget_controller();
            self.held.push(call);
            self.held_until.get_or_insert(cx.now + super::RECONNECT_BACKOFF);
        }
    }

    fn retry(&mut self, cx: &mut Context, call: ForwardedRequest, net: &mut Endpoint) {
        if cx.now < call.deadline {
            self.send(cx.now, call, net)
        } else {
            self.finish(cx, call.origin, None, net)
        }
    }

    /// Delivers the controller's response, or a timeout if `response` is `None`.
    fn finish(
        &mut self,
        cx: &mut Context,
        origin: Origin,
        response: Option<Bytes>,
        net: &mut Endpoint,
    ) {
        match (origin, response) {
            (Origin::Client { incoming, .. }, Some(frame)) => {
                cx.connections.respond_with(incoming.to, frame.into(), net)
            }
            (Origin::Client { incoming, time_out }, None) => {
                time_out(&incoming, &mut cx.connections, net)
            }
            (Origin::AutoCreation(topics, _), response) => {
                for topic in &topics {
                    self.creating.remove(topic);
                }
                if let Some(frame) = &response {
                    self.observe_rejections(cx, frame);
                }
            }
            (Origin::ProducerIds(_), _) => self.producer_ids.on_block(cx.now, None),
        }
    }

    /// Clients only learn that there is no coordinator, so the broker reports why an internal topic
    /// is missing.
    fn observe_rejections(&mut self, cx: &Context, frame: &Bytes) {
        let response =
            wire::decode_response::<CreateTopicsRequest>(frame, CreateTopicsRequest::VERSIONS.max);
        for result in response.into_iter().flat_map(|response| response.topics) {
            let topic = result.name.to_string();
            let error_code = result.error_code;
            let exists = error_code == 0 || error_code == ErrorCode::TopicAlreadyExists.code();
            if exists || !is_internal(&topic) {
                continue;
            }

            let is_first_rejection = self.rejected.insert(result.name.clone());
            if is_first_rejection {
                let replicas = creatable_topic(&result.name, &cx.options.config).replication_factor;
                let brokers = cx.env.image.brokers.len();
                cx.observe(Observation::Broker(BrokerEvent::TopicRejected {
                    topic,
                    error_code,
                    replicas,
                    brokers,
                }));
            }
        }
    }

    fn begin(&mut self, now: Time, origin: Origin, net: &mut Endpoint) {
        self.send(now, ForwardedRequest { origin, deadline: now + FORWARDING_TIMEOUT }, net);
    }

    fn send(&mut self, now: Time, call: ForwardedRequest, net: &mut Endpoint) {
        let controller = self.channel.choose_controller();
        let timeout = self.request_timeout.min(call.deadline.since(now));
        let frame = match &call.origin {
            Origin::Client { incoming, .. } => &incoming.frame.frame,
            Origin::AutoCreation(_, frame) => frame,
            Origin::ProducerIds(request) => {
                // This is the broker's own request, so it needs no envelope.
                let request = request.clone();
                return self.channel.rpc.send(now, controller, 0, &request, timeout, call, net);
            }
        };

        let envelope = EnvelopeRequest::default()
            .with_request_data(frame.clone())
            .with_request_principal(None);
        self.channel.rpc.send(now, controller, 0, &envelope, timeout, call, net);
    }
}

fn time_out<R: Rejectable>(incoming: &Incoming, connections: &mut Connections, net: &mut Endpoint) {
    let to = incoming.to;
    let request = incoming.frame.body::<R>().expect("decoded when it came");
    connections.respond::<R>(
        to,
        &request.rejected(ErrorCode::RequestTimedOut, to.api_version),
        net,
    );
}
