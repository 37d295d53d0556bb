//! Sets up the client for S3: object_store for objects, and `listing`, on the same connections and credentials.

use std::error::Error;

use config::tiering::S3Config;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use url::Url;

use super::connections::Connector;
use super::content_md5::ContentMd5;
use super::credentials::{Environment, Source};
use super::explain::{self, KeyOrigin};
use super::listing::Listing;
use super::requests::{Requests, Signer};
use crate::ErrorKind;

pub(super) struct Client {
    pub objects: AmazonS3,
    pub listing: Listing,
    key_origin: KeyOrigin,
}

impl Client {
    /// Sends no request. Blocks.
    pub fn new(
        config: &S3Config,
        connector: &Connector,
        environment: Environment<'_>,
    ) -> Result<Client, String> {
        let endpoint = endpoint(config)?;
        let requests = Requests::new(connector.client(), connector.stall_max);
        let source = Source::choose(config, environment)?;
        let key_origin = source.origin();
        let signer = Signer {
            credentials: source.into_provider(&requests)?,
            region: config.region.clone(),
        };
        let objects = requests
            .through(|client| ContentMd5::new(client, signer.clone()))
            .configure(AmazonS3Builder::new())
            .with_bucket_name(&config.bucket)
            .with_region(&config.region)
            .with_endpoint(&endpoint)
            .with_virtual_hosted_style_request(!config.is_path_style)
            .with_unsigned_payload(!config.signs_content)
            // Not every service has the request for several keys.
            .with_disable_bulk_delete(true)
            .with_credentials(signer.credentials.clone())
            .build()
            .map_err(|error| error.to_string())?;
        let bucket = match config.is_path_style {
            true => format!("{endpoint}/{}", config.bucket),
            false => endpoint,
        };
        Ok(Client {
            objects,
            listing: Listing {
                bucket: Url::parse(&bucket).map_err(|error| error.to_string())?,
                requests,
                signer,
            },
            key_origin,
        })
    }

    pub fn explain(&self, error: &(dyn Error + 'static)) -> (ErrorKind, String) {
        explain::of_bucket(error, &self.key_origin)
    }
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
