//! Calls to the Delivery service, and the way to the collector's own program.

use std::path::PathBuf;

use proto::v1;
use proto::v1::delivery_client::DeliveryClient;

use super::{Client, ClientArgs, ClientError, collector_root};

impl Client {
    pub(crate) fn list_receivers(&self) -> Result<v1::ListReceiversResponse, ClientError> {
        let request = v1::ListReceiversRequest {};
        self.call(&async |channel| DeliveryClient::new(channel).list_receivers(request).await)
    }

    pub(crate) fn test_receiver(&self, name: &str) -> Result<v1::ReceiverTest, ClientError> {
        let request = v1::TestReceiverRequest {
            name: name.to_owned(),
        };
        self.call(&async |channel| {
            DeliveryClient::new(channel)
                .test_receiver(request.clone())
                .await
        })
    }
}

impl ClientArgs {
    /// Returns the path of `quorate-collector`, if root runs this on the collector's machine and no
    /// option selects another collector.
    pub(crate) fn local_collector_program(&self) -> Result<Option<PathBuf>, ClientError> {
        if self.identity.is_some() || self.collector.is_some() {
            return Ok(None);
        }
        collector_root::collector_program()
    }
}
