//! Gives the client of S3 fixed responses from a server on loopback: errors, and slow ones.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::Error;
use crate::worker::{Priority, Worker};

/// A thread and a socket for a server, and a store that connects to it.
fn server_and_store() -> (Worker, TcpListener, Store) {
    let server = Worker::start("server", Priority::Normal).unwrap();
    let listener =
        block_on(server.run(async { Ok(TcpListener::bind("127.0.0.1:0").await.unwrap()) }))
            .unwrap();
    let store = Store::start(&config(&format!(
        "storage.s3.bucket.name=b storage.s3.endpoint.url=http://{} storage.s3.api.call.attempt.timeout=2000
         storage.aws.access.key.id=dummy storage.aws.secret.access.key=dummy",
        listener.local_addr().unwrap()
    )));
    (server, listener, store.unwrap())
}

async fn skip_head(stream: &mut TcpStream) -> std::io::Result<()> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await?);
    }
    Ok(())
}

/// The error of reading a manifest from a server that sends one byte of the body in each `interval`, or all at once.
fn error_of(status: u16, body: &str, interval: Option<Duration>) -> Error {
    let (server, listener, store) = server_and_store();
    let head = format!(
        "HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    let body = body.to_owned();
    server.handle.spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            skip_head(&mut stream).await?;
            stream.write_all(head.as_bytes()).await?;
            let mut ticks = interval.map(tokio::time::interval);
            for byte in body.bytes() {
                if let Some(ticks) = &mut ticks {
                    ticks.tick().await;
                }
                stream.write_u8(byte).await?;
            }
        }
        std::io::Result::Ok(())
    });
    block_on(store.manifest("key")).unwrap_err()
}

#[test]
fn a_request_is_sent_at_the_rate_of_uploads() {
    let (server, listener, store) = server_and_store();
    let local = Local::new(0, 16, MIB);
    let mut body = vec![0; local.log.len()];
    server
        .handle
        .spawn(async move { local.upload(&store).await });
    let time = block_on(server.run(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        skip_head(&mut stream).await.unwrap();
        let begin = Instant::now();
        stream.read_exact(&mut body).await.unwrap();
        Ok(begin.elapsed())
    }));
    // An idle node takes 440 ms, less what the sockets had buffered. A slow machine only adds to that.
    assert!(time.unwrap() > Duration::from_millis(150));
}

#[test]
fn only_a_missing_key_is_a_missing_object() {
    for (status, code, kind, named) in [
        (
            404,
            "<Code>NoSuchKey</Code>",
            ErrorKind::Missing,
            "key is missing",
        ),
        (
            404,
            "<Code>NoSuchBucket</Code>",
            ErrorKind::Unavailable,
            "bucket.name",
        ),
        (404, "<html>", ErrorKind::Unavailable, "endpoint.url"),
        (
            403,
            "<Code>SignatureDoesNotMatch</Code><Token>dummy</Token>",
            ErrorKind::Unavailable,
            "secret.access.key",
        ),
        (301, "", ErrorKind::Unavailable, "region"),
        (
            503,
            "<Code>Slow\x1bDown</Code>",
            ErrorKind::Unavailable,
            "Slow Down",
        ),
    ] {
        let error = error_of(status, code, None);
        let text = error.to_string();
        assert!(text.starts_with("bucket b at http://127.0.0.1:"), "{text}");
        assert!(
            error.kind == kind && text.contains(named) && !text.contains("dummy"),
            "{error:?}"
        );
    }
}

#[test]
fn a_slow_response_may_take_longer_than_the_timeout() {
    let error = error_of(
        200,
        &format!("{:30}", "{}"),
        Some(Duration::from_millis(100)),
    );
    assert!(error.to_string().contains("its version"), "{error}");
}

#[test]
fn a_stalled_response_times_out() {
    let error = error_of(200, "{}", Some(Duration::from_secs(3600)));
    assert!(error.to_string().contains("no progress for 2s"), "{error}");
}
