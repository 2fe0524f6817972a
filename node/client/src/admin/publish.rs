//! Publishes and rollbacks of `meridian.admin.v1`, whose options travel as metadata.

use meridian_proto::admin::{Finding, PublishRequest, RollbackRequest};
use prost::Message as _;
use tonic::Request;
use tonic::metadata::MetadataMap;

use super::publish_options::PublishOptions;
use super::send::{mark_dry_run, request_id};
use crate::change::Effect;
use crate::response::Answer;
use crate::stubs::Stubs;
use crate::{Client, Published};

/// Metadata with a warning of a rollback.
const WARNING: &str = "meridian-warning-bin";

impl Client {
    /// Publishes a document, or only checks it if `validate_only` is set. An attempt gets a further second for
    /// each megabyte.
    pub fn publish(&self, message: PublishRequest) -> Answer<'_, Published> {
        self.publish_with(message, PublishOptions::default())
    }

    /// Like [`Client::publish`], with options.
    pub fn publish_with(
        &self,
        mut message: PublishRequest,
        options: PublishOptions,
    ) -> Answer<'_, Published> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let effect = if message.validate_only { Effect::None } else { Effect::Change(&id) };
            let send = move |stubs: Stubs, mut request: Request<PublishRequest>| {
                options.add_to(&mut request);
                if request.get_ref().validate_only {
                    mark_dry_run(&mut request);
                }
                async move { stubs.admin().publish(request).await }
            };
            self.caller.upload(effect, message.document.len(), message, send).await?.try_into()
        })
    }

    /// Publishes the document of an old release again.
    pub fn rollback(&self, message: RollbackRequest) -> Answer<'_, Published> {
        self.rollback_with(message, PublishOptions::default())
    }

    /// Like [`Client::rollback`], with the options `accept`, `reason` and `again`.
    pub fn rollback_with(
        &self,
        mut message: RollbackRequest,
        options: PublishOptions,
    ) -> Answer<'_, Published> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let send = move |stubs: Stubs, mut request: Request<RollbackRequest>| {
                options.add_to(&mut request);
                async move {
                    let response = stubs.admin().rollback(request).await?;
                    let warnings = rollback_warnings(response.metadata());
                    Ok::<_, tonic::Status>(response.map(|response| (response, warnings)))
                }
            };
            let (response, warnings) = self.caller.change(Effect::Change(&id), message, send).await?;
            Ok(Published { warnings, ..Published::try_from(response)? })
        })
    }
}

fn rollback_warnings(metadata: &MetadataMap) -> Vec<Finding> {
    let warnings = metadata.get_all_bin(WARNING).iter();
    warnings.filter_map(|warning| Finding::decode(warning.to_bytes().ok()?).ok()).collect()
}
