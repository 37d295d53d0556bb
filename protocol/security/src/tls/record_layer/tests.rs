//! Exchanges records with rustls in every cipher suite, and sends records that no correct peer does.

use std::io::{Read, Write};

use rustls::crypto::aws_lc_rs::ALL_CIPHER_SUITES;
use rustls::unbuffered::{ConnectionState, UnbufferedStatus};
use rustls::{ClientConnection, Connection, ServerConnection};
use test_rng::Rng;

use super::*;
use crate::mutation::mutated;
use crate::tls::cipher_suites;
use crate::tls::tests::ends_with_suite;

const TLS13: &str = "TLS_AES_256_GCM_SHA384";
const TLS12: &str = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
const ROLES: [TlsPeerRole; 2] = [TlsPeerRole::Client, TlsPeerRole::Server];

/// The record layer after a handshake with rustls in the role `peer`. rustls sends tickets as a server.
fn connected(suite: &str, peer: TlsPeerRole) -> (TlsRecordLayer, Connection) {
    let (client, server) = ends_with_suite(suite);
    let name = client.server_name("kafka.test").unwrap();
    let mut input = Vec::new();
    if peer == TlsPeerRole::Client {
        let mut peer = ClientConnection::new(client.config(), name).unwrap().into();
        let mut ours = UnbufferedServerConnection::new(server.config()).unwrap();
        while let Some((used, next)) = step(ours.process_tls_records(&mut input), &mut peer) {
            input.drain(..used);
            input.extend(next);
        }
        return (TlsRecordLayer::of_server(ours).unwrap(), peer);
    }
    let mut config = (*server.config()).clone();
    config.ticketer = rustls::crypto::aws_lc_rs::Ticketer::new().unwrap();
    config.send_tls13_tickets = 2;
    let mut peer = ServerConnection::new(config.into()).unwrap().into();
    let mut ours = UnbufferedClientConnection::new(client.config(), name).unwrap();
    while let Some((used, next)) = step(ours.process_tls_records(&mut input), &mut peer) {
        input.drain(..used);
        input.extend(next);
    }
    (TlsRecordLayer::of_client(ours).unwrap(), peer)
}

/// Returns the number of consumed bytes and the peer's next ones, or `None` at the handshake's end.
fn step<Side>(
    status: UnbufferedStatus<'_, '_, Side>,
    peer: &mut Connection,
) -> Option<(usize, Vec<u8>)> {
    match status.state.unwrap() {
        ConnectionState::EncodeTlsData(mut data) => {
            let mut output = vec![0; 20_000];
            let size = data.encode(&mut output).unwrap();
            deliver(&output[..size], peer).unwrap();
        }
        ConnectionState::TransmitTlsData(data) => data.done(),
        ConnectionState::BlockedHandshake => return Some((status.discard, output_of(peer))),
        ConnectionState::WriteTraffic(_) if !peer.is_handshaking() => return None,
        other => panic!("{other:?}"),
    }
    Some((status.discard, Vec::new()))
}

fn output_of(peer: &mut Connection) -> Vec<u8> {
    let mut output = Vec::new();
    while peer.wants_write() {
        peer.write_tls(&mut output).unwrap();
    }
    output
}

/// Returns the data that rustls reads from `records`.
fn deliver(mut records: &[u8], peer: &mut Connection) -> Result<Vec<u8>, Error> {
    let mut data = Vec::new();
    while !records.is_empty() {
        peer.read_tls(&mut records).unwrap();
        let at = data.len();
        data.resize(
            at + peer.process_new_packets()?.plaintext_bytes_to_read(),
            0,
        );
        peer.reader().read_exact(&mut data[at..]).unwrap();
    }
    Ok(data)
}

fn encrypt(layer: &mut TlsRecordLayer, data: &[u8]) -> Result<Vec<u8>, TlsFailure> {
    let mut records = vec![0; TlsRecordLayer::encrypted_bytes_max(data.len())];
    let written = layer.encrypt(data, &mut records)?;
    Ok(records[..written].to_vec())
}

fn decrypt(layer: &mut TlsRecordLayer, mut records: Vec<u8>) -> Result<Vec<u8>, TlsFailure> {
    let mut data = Vec::new();
    while let Some(size) = layer.complete_record_bytes(&records)? {
        let is_in_place = layer.receiving.records().is_multiple_of(2);
        data.extend(decrypt_record(layer, &mut records[..size], is_in_place)?);
        records.drain(..size);
    }
    Ok(data)
}

fn decrypt_record(
    layer: &mut TlsRecordLayer,
    record: &mut [u8],
    is_in_place: bool,
) -> Result<Vec<u8>, TlsFailure> {
    if is_in_place {
        return layer.decrypt(record).map(<[u8]>::to_vec);
    }
    let mut data = vec![0xff; record.len()];
    let size = layer.decrypt_into(record, &mut data)?;
    Ok(data[..size].to_vec())
}

/// Takes the sending key from rustls, to encrypt any content.
fn sending_key(mut peer: Connection, layer: &mut TlsRecordLayer) -> TlsRecordCipher {
    decrypt(layer, output_of(&mut peer)).unwrap();
    TlsRecordCipher::new(peer.dangerous_extract_secrets().unwrap().tx, layer.version).unwrap()
}

fn sealed(key: &mut TlsRecordCipher, kind: u8, plaintext: &[u8]) -> Vec<u8> {
    let mut record = vec![0; plaintext.len() + OVERHEAD_BYTES];
    let size = key.seal(kind.into(), plaintext, &mut record).unwrap();
    record[..size].to_vec()
}

#[test]
fn data_key_updates_and_the_close_agree_with_rustls() {
    for (suite, role) in ALL_CIPHER_SUITES
        .iter()
        .flat_map(|it| ROLES.map(|role| (it, role)))
    {
        let name = cipher_suites::name_in_java(suite);
        let (mut layer, mut peer) = connected(&name, role);
        assert_eq!(peer.negotiated_cipher_suite(), Some(*suite));
        for (round, size) in [1, 15, 16_383, 16_384, 16_385, 50_000]
            .into_iter()
            .enumerate()
        {
            // Data that ends with zeros must not be taken for padding.
            let data: Vec<u8> = (0..size).rev().map(|at: u32| (at / 3) as u8).collect();
            let is_updated = round % 2 == 1 && peer.refresh_traffic_keys().is_ok();
            assert_eq!(is_updated, round % 2 == 1 && suite.tls13().is_some());
            peer.writer().write_all(&data).unwrap();
            assert!(
                decrypt(&mut layer, output_of(&mut peer)).unwrap() == data,
                "{name}"
            );
            assert_eq!(layer.is_key_update_due, is_updated);
            let records = encrypt(&mut layer, &data).unwrap();
            assert!(deliver(&records, &mut peer).unwrap() == data, "{name}");
        }
        peer.send_close_notify();
        assert_eq!(decrypt(&mut layer, output_of(&mut peer)).unwrap(), b"");
        assert!(layer.is_closed_by_peer());
        let last = [encrypt(&mut layer, b"last").unwrap(), layer.close()].concat();
        assert_eq!(deliver(&last, &mut peer).unwrap(), b"last");
        assert!(peer.process_new_packets().unwrap().peer_has_closed());
        assert_eq!(layer.close(), b"");
        assert!(matches!(encrypt(&mut layer, b"x"), Err(TlsFailure::Ended)));
    }
}

#[test]
fn a_key_is_not_used_beyond_its_limit() {
    let (mut layer, mut peer) = connected(TLS13, TlsPeerRole::Client);
    assert!(layer.records_per_key_max <= 1 << 24);
    layer.records_per_key_max = 5;
    for size in [1, 20_000].repeat(10) {
        let records = encrypt(&mut layer, &vec![7; size]).unwrap();
        assert_eq!(deliver(&records, &mut peer).unwrap().len(), size);
        assert!(layer.sending.records() < 5);
    }

    let (mut layer, _) = connected(TLS12, TlsPeerRole::Client);
    layer.records_per_key_max = layer.sending.records() + 2;
    encrypt(&mut layer, b"x").unwrap();
    assert!(matches!(
        encrypt(&mut layer, b"x"),
        Err(TlsFailure::KeysExhausted)
    ));
}

#[test]
fn a_changed_repeated_or_missing_record_ends_the_connection() {
    for suite in [
        TLS13,
        TLS12,
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
    ] {
        for (seed, is_in_place) in (0..40).flat_map(|seed| [(seed, true), (seed, false)]) {
            let (mut layer, mut peer) = connected(suite, TlsPeerRole::Client);
            let [first, second] = [b"a", b"b"].map(|data| {
                peer.writer().write_all(data).unwrap();
                output_of(&mut peer)
            });
            let mut wrong = first.clone();
            match seed {
                0 => wrong = second.clone(),
                1 => assert_eq!(layer.decrypt(&mut first.clone()).unwrap(), b"a"),
                2 => wrong.truncate(10),
                // The length is not read from the header of TLS 1.2.
                _ if matches!((seed - 3) % first.len(), 3 | 4) => continue,
                _ => wrong[(seed - 3) % first.len()] ^= 1,
            }
            let failure = decrypt_record(&mut layer, &mut wrong, is_in_place).unwrap_err();
            assert!(
                matches!(failure, TlsFailure::Protocol(Error::DecryptError)),
                "{failure:?}"
            );
            assert!(matches!(
                decrypt(&mut layer, second),
                Err(TlsFailure::Ended)
            ));
            let alert = Error::AlertReceived(AlertDescription::BadRecordMac);
            assert_eq!(deliver(&layer.close(), &mut peer), Err(alert));
        }
    }
}

#[test]
fn a_malformed_header_ends_the_connection_with_a_fatal_alert() {
    for suite in [TLS13, TLS12] {
        for header in [[0, 3, 3, 0, 1], [23, 0, 3, 0, 1], [23, 3, 3, 255, 255]] {
            let (mut layer, mut peer) = connected(suite, TlsPeerRole::Client);
            let failure = decrypt(&mut layer, header.to_vec()).unwrap_err();
            assert!(failure.explain(layer.peer()).contains("malformed header"));
            assert!(matches!(encrypt(&mut layer, b"x"), Err(TlsFailure::Ended)));
            let alert = Error::AlertReceived(AlertDescription::DecodeError);
            assert_eq!(deliver(&layer.close(), &mut peer), Err(alert));
        }
    }
}

#[test]
fn each_sent_record_allows_one_more_record_without_data() {
    let (mut layer, peer) = connected(TLS13, TlsPeerRole::Client);
    let mut key = sending_key(peer, &mut layer);
    encrypt(&mut layer, &vec![7; 3 * PLAINTEXT_BYTES_MAX]).unwrap();
    for _ in 0..RECORDS_WITHOUT_DATA_MAX + 3 {
        decrypt(&mut layer, sealed(&mut key, 23, &[])).unwrap();
    }
    let failure = decrypt(&mut layer, sealed(&mut key, 23, &[])).unwrap_err();
    assert!(format!("{failure:?}").contains("TooManyEmptyFragments"));
}

#[test]
fn content_that_the_protocol_forbids_is_rejected() {
    use TlsPeerRole::{Client, Server};
    type Records<'r> = &'r [(u8, &'r [u8])];
    let (alert, handshake, data) = (21, 22, 23);
    let empty_records = vec![(data, &[][..]); RECORDS_WITHOUT_DATA_MAX as usize + 1];
    let cases: &[(&str, TlsPeerRole, Records<'_>, &str)] = &[
        (TLS13, Client, &[(0, b"x\x17\0\0")], "Ok([120])"),
        (TLS13, Client, &[(0, b"\0\0")], "IllegalTlsInnerPlaintext"),
        (TLS13, Client, &[(data, &[7; 16_385])], "Oversized"),
        (TLS12, Client, &[(data, &[7; 16_385])], "Oversized"),
        (TLS13, Client, &[(20, &[1])], "InappropriateMessage"),
        (TLS12, Client, &[(20, &[1])], "InappropriateMessage"),
        (TLS13, Client, &empty_records[1..], "Ok([])"),
        (TLS13, Client, &empty_records, "TooManyEmptyFragments"),
        (
            TLS13,
            Client,
            &[(alert, &[1, 90]), (alert, &[1, 0])],
            "Ok([])",
        ),
        (TLS13, Client, &[(alert, &[1, 0]), (data, b"x")], "Ended"),
        (TLS13, Client, &[(alert, &[1, 112])], "UnrecognisedName"),
        (
            TLS12,
            Client,
            &[(alert, &[1, 112]), (data, b"x")],
            "Ok([120])",
        ),
        (TLS13, Server, &[(alert, &[2, 116])], "CertificateRequired"),
        (TLS12, Client, &[(alert, &[2])], "malformed alert"),
        (
            TLS12,
            Client,
            &[(handshake, &[1, 0, 0, 0])],
            "Renegotiation",
        ),
        (TLS13, Client, &[(handshake, &[])], "InvalidEmptyPayload"),
        (
            TLS13,
            Client,
            &[(handshake, &[4, 0, 0, 9])],
            "InappropriateHandshake",
        ),
        (
            TLS13,
            Server,
            &[(handshake, &[13, 0, 0, 9])],
            "InappropriateHandshake",
        ),
        (
            TLS13,
            Server,
            &[(handshake, &[4, 1, 0, 1])],
            "PayloadTooLarge",
        ),
        (
            TLS13,
            Server,
            &[
                (handshake, &[4, 0, 0, 1, 7, 4]),
                (handshake, &[0, 0, 0]),
                (data, b"x"),
            ],
            "Ok([120])",
        ),
        (
            TLS13,
            Client,
            &[(handshake, &[24, 0]), (data, b"x")],
            "Interleaved",
        ),
        (
            TLS13,
            Client,
            &[(handshake, &[24, 0, 0, 2])],
            "InvalidKeyUpdate",
        ),
        (
            TLS13,
            Client,
            &[(handshake, &[24, 0, 0, 1, 2])],
            "InvalidKeyUpdate",
        ),
        (
            TLS13,
            Client,
            &[(handshake, &[24, 0, 0, 1, 0, 24])],
            "PendingFragment",
        ),
        // After a key update, also in two records, the old key is no longer accepted.
        (
            TLS13,
            Client,
            &[(handshake, &[24, 0]), (handshake, &[0, 1, 0]), (data, b"x")],
            "DecryptError",
        ),
    ];
    for (number, (suite, role, records, expected)) in cases.iter().enumerate() {
        let (mut layer, peer) = connected(suite, *role);
        let mut key = sending_key(peer, &mut layer);
        let records = records
            .iter()
            .flat_map(|(kind, plaintext)| sealed(&mut key, *kind, plaintext));
        let result = format!("{:?}", decrypt(&mut layer, records.collect()));
        assert!(result.contains(expected), "case {number}: {result}");
    }
}

#[test]
fn changed_handshake_messages_cause_no_panic_and_need_little_memory() {
    let messages = [4, 0, 0, 3, 1, 2, 3, 4, 0, 0, 0, 24, 0, 0, 1, 1];
    let (mut layer, _) = connected(TLS13, TlsPeerRole::Server);
    for seed in 0..3000 {
        let mut rng = Rng::scrambled(seed);
        let changed = mutated(&messages, &mut rng);
        for fragment in changed.chunks(1 + rng.below(20)) {
            let _ = layer.on_handshake_fragment(fragment);
        }
        assert!(std::mem::take(&mut layer.partial_message).len() <= changed.len());
    }
}
