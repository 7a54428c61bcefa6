//! The calls about mirror topics, which a gateway passes on as it gets them.

use thalweg_proto::mirror::v1 as mirror;
use thalweg_rpc::Error;
use thalweg_types::LogIndex;

use crate::{Answer, ControllerClient};

impl ControllerClient {
    pub async fn describe_mirrors(&self) -> Result<mirror::DescribeMirrorsResponse, Error> {
        let request = self.timed(mirror::DescribeMirrorsRequest {});
        Ok(self.client.clone().describe_mirrors(request).await?.into_inner())
    }

    pub async fn create_mirrors(
        &self,
        request: mirror::CreateMirrorsRequest,
    ) -> Result<Answer<()>, Error> {
        let answer = self.client.clone().create_mirrors(self.timed(request)).await?.into_inner();
        let errors = answer.topics.into_iter().map(|topic| topic.error.map(Error::from_detail));
        let items = errors.map(|error| error.map_or(Ok(()), Err)).collect();
        Ok(Answer { index: LogIndex(answer.index), items })
    }

    pub async fn alter_mirrors(
        &self,
        request: mirror::AlterMirrorsRequest,
    ) -> Result<LogIndex, Error> {
        let answer = self.client.clone().alter_mirrors(self.timed(request)).await?;
        Ok(LogIndex(answer.into_inner().index))
    }

    pub async fn report_mirrors(
        &self,
        request: mirror::ReportProgressRequest,
    ) -> Result<mirror::ReportProgressResponse, Error> {
        Ok(self.client.clone().report_mirrors(self.timed(request)).await?.into_inner())
    }
}
