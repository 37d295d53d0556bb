//! DescribeClientQuotas and AlterClientQuotas (KIP-546). Quotas are stored and described, but not
//! enforced yet.

use std::borrow::Cow;
use std::rc::Rc;

use broker::request::{ApiRequest, RequestOutcome};
use broker::request_fields::execution_mode;
use broker::shard::{METADATA_SHARD, Shard};
use cluster::metadata::change::MetadataChangeShardRequest;
use controller::quotas::{
    ClientQuotaAlteration, QuotaFilterComponent, QuotaNameFilter, alter, describe,
};
use controller::topics::{CommitOrValidate, RECORDS_PER_REQUEST_MAX};
use controller::zookeeper::of_client;
use controller::{ApiError, ErrorMessageBudget};
use protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, RequestEntryData, ResponseEntityData,
    ResponseEntryData,
};
use protocol::messages::describe_client_quotas::{
    ComponentData, DescribeClientQuotasRequest, DescribeClientQuotasResponse, EntityData,
    EntryData, ValueData,
};

use crate::handle::error_fields::{code_of, invalid_request, message_of};

const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const SPECIFIED: i8 = 2;

pub async fn describe_client_quotas(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(DescribeClientQuotasRequest::decode)?;
    let image = shard.image();
    let filter: Result<Vec<QuotaFilterComponent>, ApiError> =
        body.components.iter().map(component).collect();
    let response = match filter.and_then(|filter| describe(&image, &filter, body.strict)) {
        Err(rejection) => DescribeClientQuotasResponse {
            error_code: rejection.code.code(),
            error_message: rejection.message.map(Cow::Owned),
            entries: None,
            ..Default::default()
        },
        Ok(found) => {
            let entries = found.into_iter().map(|(entity, values)| EntryData {
                entity: entity
                    .iter()
                    .map(|(entity_type, name)| EntityData {
                        entity_type: Cow::Borrowed(entity_type),
                        entity_name: name.as_deref().map(Cow::Borrowed),
                    })
                    .collect(),
                values: values
                    .into_iter()
                    .map(|(key, value)| ValueData {
                        key: Cow::Borrowed(key),
                        value,
                    })
                    .collect(),
            });
            DescribeClientQuotasResponse {
                entries: Some(entries.collect()),
                ..Default::default()
            }
        }
    };
    request.respond(&response, DescribeClientQuotasResponse::encode)
}

fn component(given: &ComponentData<'_>) -> Result<QuotaFilterComponent, ApiError> {
    let invalid = |text: String| Err(invalid_request(text));
    let name = given.r#match.as_deref().map(str::to_owned);
    let names = match (given.match_type, name) {
        (EXACT, None) => {
            let text = "Request specified MATCH_TYPE_EXACT, but set match string to null.";
            return invalid(text.to_owned());
        }
        (EXACT, name) => QuotaNameFilter::Exactly(name),
        (DEFAULT, None) => QuotaNameFilter::Exactly(None),
        (SPECIFIED, None) => QuotaNameFilter::Any,
        (DEFAULT | SPECIFIED, Some(_)) => {
            let kind = match given.match_type {
                DEFAULT => "DEFAULT",
                _ => "SPECIFIED",
            };
            return invalid(format!(
                "Request specified MATCH_TYPE_{kind}, but also specified a match string."
            ));
        }
        (other, _) => return invalid(format!("Unknown match type {other}")),
    };
    Ok(QuotaFilterComponent {
        entity_type: given.entity_type.to_string(),
        names,
    })
}

pub async fn alter_client_quotas(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(AlterClientQuotasRequest::decode)?;
    let mode = execution_mode(body.validate_only);
    let alterations: Vec<ClientQuotaAlteration> = body.entries.iter().map(alteration).collect();
    let written = alterations
        .iter()
        .filter(|_| mode == CommitOrValidate::Commit);
    let entities = written
        .take(RECORDS_PER_REQUEST_MAX)
        .filter_map(|alteration| {
            let mut client = alteration.entity.clone();
            client.sort();
            of_client(&client)
        });
    let entities = entities.collect();
    let change = MetadataChangeShardRequest::new(move |image| alter(image, &alterations, mode))
        .of_settings(entities);
    let results = match shard.send_request(METADATA_SHARD, change).await {
        Ok(results) => results,
        Err(rejection) => {
            let mut messages = ErrorMessageBudget::default();
            let entries = body.entries.iter().map(alteration);
            entries
                .map(|entry| (entry.entity, messages.admit(Err(rejection.clone()))))
                .collect()
        }
    };
    let part = |(entity_type, name): (String, Option<String>)| ResponseEntityData {
        entity_type: Cow::Owned(entity_type),
        entity_name: name.map(Cow::Owned),
    };
    let results = results.into_iter();
    let entries = results.map(|(entity, result)| ResponseEntryData {
        error_code: code_of(&result),
        error_message: message_of(result),
        entity: entity.into_iter().map(part).collect(),
    });
    let response = AlterClientQuotasResponse {
        entries: entries.collect(),
        ..Default::default()
    };
    request.respond(&response, AlterClientQuotasResponse::encode)
}

fn alteration(entry: &RequestEntryData<'_>) -> ClientQuotaAlteration {
    let entity = entry.entity.iter().map(|part| {
        let name = part.entity_name.as_deref().map(str::to_owned);
        (part.entity_type.to_string(), name)
    });
    let ops = entry.ops.iter();
    let ops = ops.map(|op| (op.key.to_string(), (!op.remove).then_some(op.value)));
    ClientQuotaAlteration {
        entity: entity.collect(),
        ops: ops.collect(),
    }
}
