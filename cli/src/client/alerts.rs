//! Calls to the Alerts service: mutes.

use proto::v1;
use proto::v1::alerts_client::AlertsClient;

use super::server::GrpcChannel;
use super::{Client, ClientError, MAX_ANSWER_BYTES};

impl Client {
    pub(crate) fn mute(&self, request: &v1::MuteRequest) -> Result<v1::MuteResponse, ClientError> {
        self.call(&async |channel| alerts_client(channel).mute(request.clone()).await)
    }

    pub(crate) fn unmute(
        &self,
        request: &v1::UnmuteRequest,
    ) -> Result<v1::MuteResponse, ClientError> {
        self.call(&async |channel| alerts_client(channel).unmute(request.clone()).await)
    }

    pub(crate) fn list_mutes(&self, cluster: &str) -> Result<v1::ListMutesResponse, ClientError> {
        let request = v1::ListMutesRequest {
            cluster: cluster.to_owned(),
        };
        self.call(&async |channel| alerts_client(channel).list_mutes(request.clone()).await)
    }
}

fn alerts_client(channel: GrpcChannel) -> AlertsClient<GrpcChannel> {
    AlertsClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES)
}
