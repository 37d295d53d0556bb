//! Sets up object_store's client for S3, and says what its errors mean.

use std::error::Error;
use std::time::Duration;

use config::tiering::S3Config;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::{BackoffConfig, RetryConfig, RetryError};
use url::Url;

use super::Object;
use super::connections::Connector;
use super::credentials::Source;
use crate::ErrorKind;

/// Few and short: callers repeat what has failed, and report it meanwhile.
const RETRIES_MAX: usize = 4;
const BACKOFF: BackoffConfig = BackoffConfig {
    init_backoff: Duration::from_millis(50),
    max_backoff: Duration::from_secs(1),
    base: 3.0,
};

pub(super) fn client(config: &S3Config, connector: Connector) -> Result<AmazonS3, String> {
    let stall_max = connector.stall_max;
    let builder = AmazonS3Builder::new()
        .with_bucket_name(&config.bucket)
        .with_region(&config.region)
        .with_endpoint(endpoint(config)?)
        .with_virtual_hosted_style_request(!config.is_path_style)
        .with_unsigned_payload(!config.signs_content)
        // Not every service has the request for several keys.
        .with_disable_bulk_delete(true)
        .with_http_connector(connector)
        .with_retry(RetryConfig {
            backoff: BACKOFF,
            max_retries: RETRIES_MAX,
            // No attempt begins after this time, so a stalled request is repeated once.
            retry_timeout: stall_max * 3 / 2,
        });
    let source = Source::choose(&config.credentials, &|name| std::env::var(name).ok())?;
    source
        .apply(builder)?
        .build()
        .map_err(|error| error.to_string())
}

fn endpoint(config: &S3Config) -> Result<String, String> {
    let invalid = |error: &dyn Error| format!("rsm.config.storage.s3.endpoint.url: {error}");
    let mut url = Url::parse(&config.endpoint).map_err(|error| invalid(&error))?;
    if !config.is_path_style {
        let domain = url
            .domain()
            .ok_or("an IP address needs rsm.config.storage.s3.path.style.access.enabled=true")?;
        let host = format!("{}.{domain}", config.bucket);
        url.set_host(Some(&host)).map_err(|error| invalid(&error))?;
    }
    http::Uri::try_from(url.as_str()).map_err(|error| invalid(&error))?;
    Ok(url.as_str().trim_end_matches('/').to_owned())
}

pub(super) async fn list(client: &AmazonS3, start: &str) -> object_store::Result<Vec<Object>> {
    let (mut objects, mut options) = (Vec::new(), PaginatedListOptions::default());
    loop {
        let page = client.list_paginated(Some(start), options.clone()).await?;
        objects.extend(page.result.objects.into_iter().map(|it| Object {
            key: it.location.into(),
            size: it.size,
            modified_ms: it.last_modified.timestamp_millis(),
            name: None,
        }));
        options.page_token = page.page_token.filter(|token| !token.is_empty());
        if options.page_token.is_none() {
            return Ok(objects);
        }
    }
}

pub(super) fn explain(error: &object_store::Error) -> (ErrorKind, String) {
    let mut cause: &(dyn Error + 'static) = error;
    loop {
        if let Some(failed) = cause.downcast_ref::<RetryError>()
            && let Some(status) = failed.status()
        {
            return explain_response(status, failed.body().unwrap_or_default());
        }
        match cause.source() {
            Some(source) => cause = source,
            None => return (ErrorKind::Unavailable, cause.to_string()),
        }
    }
}

/// Only the code is taken from the body, whose other parts can repeat the access key and the session token.
fn explain_response(status: http::StatusCode, body: &str) -> (ErrorKind, String) {
    let code = body
        .split_once("<Code>")
        .and_then(|(_, rest)| rest.split_once('<'));
    let code = code.map_or("no S3 error code", |(code, _)| code);
    let hint = match (status.as_u16(), code) {
        (404, "NoSuchKey") => return (ErrorKind::Missing, String::new()),
        (416, _) => return (ErrorKind::Damaged, String::new()),
        (_, "NoSuchBucket") => ": create the bucket, or check rsm.config.storage.s3.bucket.name",
        (_, "InvalidAccessKeyId") => {
            ": check the access key (rsm.config.storage.aws.access.key.id)"
        }
        (_, "SignatureDoesNotMatch") => {
            ": check the secret key (rsm.config.storage.aws.secret.access.key)"
        }
        (_, "ExpiredToken" | "InvalidToken") => {
            ": check the token (rsm.config.storage.aws.session.token)"
        }
        (_, "RequestTimeTooSkewed") => ": check this machine's clock",
        (300..400, _) | (_, "AuthorizationHeaderMalformed") => {
            ": check rsm.config.storage.s3.region and the endpoint"
        }
        (401 | 403, _) => ": the credentials must allow to get, put, delete and list objects",
        (400..=405, "no S3 error code") => ": check rsm.config.storage.s3.endpoint.url",
        _ => "",
    };
    (
        ErrorKind::Unavailable,
        format!("{status}, {code:.64}{hint}"),
    )
}
