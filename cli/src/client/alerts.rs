//! Calls to the Alerts service: mutes.

use proto::v1;
use proto::v1::alerts_client::AlertsClient;

use super::server::Line;
use super::{Client, ClientError, MAX_ANSWER_BYTES};

impl Client {
    pub(crate) fn mute(&self, request: &v1::MuteRequest) -> Result<v1::MuteResponse, ClientError> {
        self.answered(&async |line| alerts(line).mute(request.clone()).await)
    }

    pub(crate) fn unmute(
        &self,
        request: &v1::UnmuteRequest,
    ) -> Result<v1::MuteResponse, ClientError> {
        self.answered(&async |line| alerts(line).unmute(request.clone()).await)
    }

    pub(crate) fn mutes(&self, cluster: &str) -> Result<v1::ListMutesResponse, ClientError> {
        let request = v1::ListMutesRequest {
            cluster: cluster.to_owned(),
        };
        self.answered(&async |line| alerts(line).list_mutes(request.clone()).await)
    }
}

fn alerts(line: Line) -> AlertsClient<Line> {
    AlertsClient::new(line).max_decoding_message_size(MAX_ANSWER_BYTES)
}
