//! What a peer sends after its handshake, encrypted with its keys. The first byte chooses the version and the
//! side. Each part is a record: an action, the content type and the plaintext.

#![no_main]

use std::sync::LazyLock;

use aws_lc_rs::aead::{AES_128_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use inputs::{parts, pem, sample_certificates};
use libfuzzer_sys::fuzz_target;
use rustls::client::UnbufferedClientConnection;
use rustls::crypto::cipher::{self, make_tls12_aad};
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, UnbufferedStatus};
use rustls::{ConnectionTrafficSecrets, ProtocolVersion};
use security::tls::{TlsClientContext, TlsFailure, TlsRecordLayer, TlsServerContext, TlsSettings};

const APPLICATION_DATA: u8 = 23;
/// The bits of an action: the peer first changes its key, a bit of the record is changed, data is sent back.
const NEXT_KEY: u8 = 1;
const DAMAGE: u8 = 2;
const RESPOND: u8 = 4;

/// A key with the number of its next record.
type SendingKey = (u64, ConnectionTrafficSecrets);

/// Both ends for TLS 1.2 and for TLS 1.3.
static ENDS: LazyLock<[(TlsClientContext, TlsServerContext); 2]> = LazyLock::new(|| {
    let sample = |name| sample_certificates().find(|it| it.name == name).unwrap();
    let (own, root) = (sample("plain"), sample("root"));
    let tls12 = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
    [tls12, "TLS_AES_128_GCM_SHA256"].map(|suite| {
        let settings = TlsSettings::parse(&|key| match key {
            "ssl.keystore.type" | "ssl.truststore.type" => Some("PEM".to_owned()),
            "ssl.keystore.key" => Some(pem("PRIVATE KEY", &own.key)),
            "ssl.keystore.certificate.chain" => Some(pem("CERTIFICATE", &own.der)),
            "ssl.truststore.certificates" => Some(pem("CERTIFICATE", &root.der)),
            "ssl.cipher.suites" => Some(suite.to_owned()),
            _ => None,
        });
        let server = TlsServerContext::load(&settings.unwrap()).unwrap();
        (server.client().unwrap(), server)
    })
});

fuzz_target!(|input: &[u8]| {
    let Some((choice, input)) = input.split_first() else {
        return;
    };
    let is_tls13 = choice & 1 == 1;
    let (client, server) = connected(&ENDS[usize::from(is_tls13)]);
    if choice & 2 == 0 {
        let (secrets, mut peer) = client.dangerous_into_kernel_connection().unwrap();
        let layer = TlsRecordLayer::of_server(server).unwrap();
        let next_key = || peer.update_tx_secret().unwrap();
        receive(layer, is_tls13, secrets.tx, next_key, input);
    } else {
        let (secrets, mut peer) = server.dangerous_into_kernel_connection().unwrap();
        let layer = TlsRecordLayer::of_client(client).unwrap();
        let next_key = || peer.update_tx_secret().unwrap();
        receive(layer, is_tls13, secrets.tx, next_key, input);
    }
});

fn receive(
    mut layer: TlsRecordLayer,
    is_tls13: bool,
    mut key: SendingKey,
    mut next_key: impl FnMut() -> SendingKey,
    input: &[u8],
) {
    let mut has_ended = false;
    for part in parts(input) {
        let &[action, kind, ref plaintext @ ..] = part else {
            continue;
        };
        let plaintext = &plaintext[..plaintext.len().min(20_000)];
        if is_tls13 && action & NEXT_KEY != 0 {
            key = next_key();
        }
        let mut record = sealed(&mut key, is_tls13, kind, plaintext);
        if action & DAMAGE != 0 {
            let at = 5 + usize::from(action >> 3) % (record.len() - 5);
            record[at] ^= 1;
        }
        let mut elsewhere = vec![0; record.len()];
        let data = match layer.complete_record_bytes(&record) {
            Ok(size) if kind.wrapping_add(action).is_multiple_of(3) => layer
                .decrypt_into(&mut record[..size.expect("it is complete")], &mut elsewhere)
                .map(|bytes| &elsewhere[..bytes]),
            Ok(size) => layer.decrypt(&mut record[..size.expect("it is complete")]),
            Err(failure) => Err(failure),
        };
        let Ok(data) = data else {
            has_ended = true;
            continue;
        };
        assert!(!has_ended && action & DAMAGE == 0);
        has_ended = layer.is_closed_by_peer();
        match kind {
            APPLICATION_DATA => assert_eq!(data, plaintext),
            // It is padding, and the plaintext has the content type.
            0 => assert!(plaintext.starts_with(data)),
            _ => assert!(data.is_empty()),
        }
        if action & RESPOND != 0 {
            let mut records = vec![0; TlsRecordLayer::encrypted_bytes_max(plaintext.len())];
            assert!(layer.encrypt(plaintext, &mut records).unwrap() >= plaintext.len());
        }
    }
    layer.close();
    assert!(layer.close().is_empty());
    let after_close = layer.encrypt(b"x", &mut [0; 100]);
    assert!(matches!(after_close, Err(TlsFailure::Ended)));
}

fn sealed(key: &mut SendingKey, is_tls13: bool, kind: u8, plaintext: &[u8]) -> Vec<u8> {
    let (sequence, ConnectionTrafficSecrets::Aes128Gcm { key, iv }) = key else {
        unreachable!("both suites have this cipher");
    };
    let nonce = cipher::Nonce::new(iv, *sequence).0;
    let (outer_kind, explicit_nonce, mut content) = match is_tls13 {
        true => (APPLICATION_DATA, &[][..], [plaintext, &[kind]].concat()),
        false => (kind, &nonce[4..], plaintext.to_vec()),
    };
    let length = explicit_nonce.len() + content.len() + AES_128_GCM.tag_len();
    let [high, low] = (length as u16).to_be_bytes();
    let header = [outer_kind, 3, 3, high, low];
    let version = ProtocolVersion::TLSv1_2;
    let tls12_aad = make_tls12_aad(*sequence, kind.into(), version, plaintext.len());
    let aad = Aad::from(if is_tls13 {
        &header[..]
    } else {
        &tls12_aad[..]
    });
    let key = LessSafeKey::new(UnboundKey::new(&AES_128_GCM, key.as_ref()).unwrap());
    key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), aad, &mut content)
        .unwrap();
    *sequence += 1;
    [&header[..], explicit_nonce, &content].concat()
}

fn connected(
    (client, server): &(TlsClientContext, TlsServerContext),
) -> (UnbufferedClientConnection, UnbufferedServerConnection) {
    let name = client.server_name("kafka.test").unwrap();
    let mut client = UnbufferedClientConnection::new(client.config(), name).unwrap();
    let mut server = UnbufferedServerConnection::new(server.config()).unwrap();
    let (mut to_client, mut to_server) = (Vec::new(), Vec::new());
    while client.is_handshaking() || server.is_handshaking() {
        while let Some(used) = step(client.process_tls_records(&mut to_client), &mut to_server) {
            to_client.drain(..used);
        }
        while let Some(used) = step(server.process_tls_records(&mut to_server), &mut to_client) {
            to_server.drain(..used);
        }
    }
    (client, server)
}

/// Returns the number of consumed bytes, or `None` if more input is needed.
fn step<Side>(status: UnbufferedStatus<'_, '_, Side>, output: &mut Vec<u8>) -> Option<usize> {
    match status.state.unwrap() {
        ConnectionState::EncodeTlsData(mut data) => {
            let mut record = [0; 4096];
            let size = data.encode(&mut record).unwrap();
            output.extend(&record[..size]);
        }
        ConnectionState::TransmitTlsData(data) => data.done(),
        _ if status.discard == 0 => return None,
        _ => {}
    }
    Some(status.discard)
}
