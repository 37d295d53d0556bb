//! SaslHandshake and SaslAuthenticate: rejected, as in Kafka, on a listener without SASL and in a session
//! that is not due for re-authentication. `connection/authentication` serves those of a login.

use std::borrow::Cow;
use std::rc::Rc;

use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use protocol::error::ErrorCode;
use protocol::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use protocol::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};

pub async fn sasl_handshake(_shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    request.body(SaslHandshakeRequest::decode)?;
    let response = SaslHandshakeResponse {
        error_code: ErrorCode::IllegalSaslState.code(),
        ..Default::default()
    };
    request.respond(&response, SaslHandshakeResponse::encode)
}

pub async fn sasl_authenticate(_shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    request.body(SaslAuthenticateRequest::decode)?;
    let text = "SaslAuthenticate request received after successful authentication";
    let response = SaslAuthenticateResponse {
        error_code: ErrorCode::IllegalSaslState.code(),
        error_message: Some(Cow::Borrowed(text)),
        ..Default::default()
    };
    request.respond(&response, SaslAuthenticateResponse::encode)
}
