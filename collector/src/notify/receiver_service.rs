//! The Delivery service: lists and tests receivers.
//!
//! A caller gives only a receiver's name. It can choose neither a destination nor a text.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use proto::v1;
use proto::v1::delivery_server::{Delivery, DeliveryServer};
use tokio::time::timeout;
use tonic::{Request, Response, Status};

use super::receivers::find_name;
use super::{DeliveryHealth, DeliveryService, Transport};
use crate::access::permission::rate_limit::RateLimit;
use crate::access::permission::role::authorized_caller;

const MESSAGE_BYTES: usize = 1 << 10;
/// For each receiver, from all callers together. Tests must not use up a service's own limit.
const TESTS_PER_MINUTE: u32 = 3;
/// Shorter than the terminal waits, because it would then repeat the test at the next address.
const ANSWER_WITHIN: Duration = Duration::from_secs(8);

#[derive(Debug)]
pub(crate) struct ReceiverService {
    health: Arc<DeliveryHealth>,
    transport: Transport,
    tests: Mutex<RateLimit<String>>,
}

impl ReceiverService {
    pub(crate) fn service(delivery: &DeliveryService) -> DeliveryServer<Self> {
        let service = Self {
            health: Arc::clone(&delivery.health),
            transport: delivery.transport.clone(),
            tests: Mutex::new(RateLimit::new(TESTS_PER_MINUTE)),
        };
        DeliveryServer::new(service).max_decoding_message_size(MESSAGE_BYTES)
    }

    fn count_test(&self, name: &str) -> Result<(), Status> {
        let mut tests = self.tests.lock().unwrap_or_else(PoisonError::into_inner);
        if !tests.admit(name.to_owned(), Instant::now()) {
            return Err(Status::resource_exhausted(format!(
                "{name} was just tested {TESTS_PER_MINUTE} times; try again in a minute"
            )));
        }

        Ok(())
    }
}

#[tonic::async_trait]
impl Delivery for ReceiverService {
    async fn list_receivers(
        &self,
        _: Request<v1::ListReceiversRequest>,
    ) -> Result<Response<v1::ListReceiversResponse>, Status> {
        let receivers = self.health.all();
        Ok(Response::new(v1::ListReceiversResponse { receivers }))
    }

    async fn test_receiver(
        &self,
        request: Request<v1::TestReceiverRequest>,
    ) -> Result<Response<v1::ReceiverTest>, Status> {
        let caller = authorized_caller(&request)?;
        if caller.peer.identity.cluster().is_some() {
            return Err(Status::permission_denied(
                "all clusters share the receivers, so only an operator of all clusters can test them",
            ));
        }

        let all = self.health.all();
        let names = Vec::from_iter(all.iter().map(|receiver| receiver.name.as_str()));
        let name = find_name(&names, &request.get_ref().name).map_err(Status::not_found)?;
        self.count_test(name)?;
        tracing::info!(receiver = name, "{} sends a test alert", caller.name());

        // A slow test goes on after the answer, and its result still counts.
        let (health, transport) = (Arc::clone(&self.health), self.transport.clone());
        let tested = name.to_owned();
        let test = tokio::spawn(async move { health.send_test(&tested, &transport).await });
        let error = match timeout(ANSWER_WITHIN, test).await {
            Ok(Ok(result)) => result.err(),
            Ok(Err(_)) => Some("sending crashed; this is a bug, please report it".to_owned()),
            Err(_) => Some("no answer yet; its state shows the result within a minute".to_owned()),
        };

        Ok(Response::new(v1::ReceiverTest {
            name: name.to_owned(),
            is_delivered: error.is_none(),
            error,
        }))
    }
}
