//! Calls to the Alerts service: silences and acknowledgements.

use proto::v1;
use proto::v1::alerts_client::AlertsClient;

use super::server::Line;
use super::{Client, ClientError, MAX_ANSWER_BYTES};

impl Client {
    pub(crate) fn silence(
        &self,
        request: &v1::SilenceRequest,
    ) -> Result<v1::AlertResponse, ClientError> {
        self.answered(&async |line| alerts(line).silence(request.clone()).await)
    }

    pub(crate) fn expire(
        &self,
        request: &v1::ExpireRequest,
    ) -> Result<v1::AlertResponse, ClientError> {
        self.answered(&async |line| alerts(line).expire(request.clone()).await)
    }

    pub(crate) fn acknowledge(
        &self,
        request: &v1::AcknowledgeRequest,
    ) -> Result<v1::AlertResponse, ClientError> {
        self.answered(&async |line| alerts(line).acknowledge(request.clone()).await)
    }

    pub(crate) fn silences(&self, cluster: &str) -> Result<v1::ListSilencesResponse, ClientError> {
        let request = v1::ListSilencesRequest {
            cluster: cluster.to_owned(),
        };
        self.answered(&async |line| alerts(line).list_silences(request.clone()).await)
    }
}

fn alerts(line: Line) -> AlertsClient<Line> {
    AlertsClient::new(line).max_decoding_message_size(MAX_ANSWER_BYTES)
}
