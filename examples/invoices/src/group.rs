//! The committed offset of the group `invoices` in `orders-0`. rskafka has no groups, so this sends the requests itself.

use bytes::Bytes;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::{FindCoordinatorRequest, OffsetCommitRequest, OffsetFetchRequest, RequestHeader};
use kafka_protocol::protocol::{Decodable, Encodable, Request, StrBytes};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::Error;

const GROUP: &str = "invoices";
/// All three requests have this version.
const VERSION: i16 = 2;

/// A connection to the group's coordinator.
pub struct Group(TcpStream);

impl Group {
    pub async fn find(broker: &str) -> Result<Group, Error> {
        let request = FindCoordinatorRequest::default().with_key(GROUP.into());
        let found = send(&mut TcpStream::connect(broker).await?, &request).await?;
        check(found.error_code)?;
        Ok(Group(TcpStream::connect(format!("{}:{}", found.host, found.port).as_str()).await?))
    }

    pub async fn committed(&mut self) -> Result<i64, Error> {
        let request = OffsetFetchRequest::default().with_group_id(StrBytes::from(GROUP).into()).with_topics(None);
        let response = send(&mut self.0, &request).await?;
        check(response.error_code)?;
        Ok(response.topics.first().map_or(0, |orders| orders.partitions[0].committed_offset))
    }

    pub async fn commit(&mut self, offset: i64) -> Result<(), Error> {
        let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(StrBytes::from("orders").into())
            .with_partitions(vec![partition]);
        let request =
            OffsetCommitRequest::default().with_group_id(StrBytes::from(GROUP).into()).with_topics(vec![topic]);
        check(send(&mut self.0, &request).await?.topics[0].partitions[0].error_code)
    }
}

async fn send<R: Request>(stream: &mut TcpStream, request: &R) -> Result<R::Response, Error> {
    let mut frame = Vec::new();
    let header = RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(VERSION);
    header.encode(&mut frame, R::header_version(VERSION))?;
    request.encode(&mut frame, VERSION)?;
    stream.write_u32(frame.len().try_into()?).await?;
    stream.write_all(&frame).await?;
    let mut frame = vec![0; stream.read_u32().await? as usize];
    stream.read_exact(&mut frame).await?;
    // The header of the response is its correlation id.
    Ok(R::Response::decode(&mut Bytes::from(frame).slice(4..), VERSION)?)
}

fn check(error_code: i16) -> Result<(), Error> {
    error_code.err().map_or(Ok(()), |error| Err(error.into()))
}
