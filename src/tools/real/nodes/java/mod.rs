//! Stands in for a producer or a consumer of Apache Kafka that runs in a JVM (`Clients.java`). A
//! call becomes a line of JSON, and its result arrives later as a reply. Java's clients only
//! log their retries and their resets of a position, so those are read from their log.

mod bridge;
mod consumer;
mod producer;

pub use self::bridge::Bridge;
pub use self::consumer::Consumer;
pub use self::producer::Producer;
