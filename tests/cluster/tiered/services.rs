//! Other implementations of S3, and the services that hand out credentials, as mocks on loopback.
//!
//! No test names a provider class, so none can reach the instance metadata service.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use chiplog_tests::command_line::chiplog_with_variables;
use chiplog_tests::java::ToolOutput;
use tempfile::{NamedTempFile, TempDir};

use crate::tools::assert_prints;

const KEY: &[(&str, &str)] = &[
    ("AWS_ACCESS_KEY_ID", "dummy"),
    ("AWS_SECRET_ACCESS_KEY", "hush"),
];
const ID: &str = "b3RoZXItb3RoZXItb3RoZQ";
const RIGHTS: &str = "must allow to get";
const PAGE_KEYS: usize = 4;

/// Starts a server that passes the head of each request to `respond`, and returns its address.
fn mock(respond: impl Fn(&str) -> (u16, String) + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head = Vec::from_iter(lines.take_while(|it| !it.is_empty())).join("\n");
            let (status, body) = respond(&head);
            let length = body.len();
            let head =
                format!("HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {length}");
            write!(stream, "{head}\r\n\r\n{body}").unwrap();
        }
    });
    address
}

fn file_with(text: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    file
}

fn list(endpoint: &str, variables: &[(&str, &str)]) -> ToolOutput {
    let file = file_with(&format!(
        "rsm.config.storage.s3.bucket.name=b\nrsm.config.storage.s3.endpoint.url={endpoint}"
    ));
    let path = file.path().to_str().unwrap();
    chiplog_with_variables(
        &["tiered", "list", "--json", "--store-config", path],
        variables,
    )
}

#[track_caller]
fn assert_fails(output: &ToolOutput, cause: &str) {
    let text = format!("{}{}", output.output, output.errors);
    assert!(
        output.exit == 1 && text.contains(cause) && !text.contains("hush"),
        "expected {cause}: {output:?}"
    );
    assert_eq!(text.contains(RIGHTS), cause == RIGHTS, "{text}");
}

/// Those of three segments, in order.
fn keys() -> Vec<String> {
    let of = |start| {
        ["indexes", "log", "rsm-manifest"].map(|it| format!("t-{ID}/0/{start:020}-{ID}.{it}"))
    };
    (0..3).flat_map(of).collect()
}

/// The first page of these keys, without a token.
fn page(keys: &[String]) -> (u16, String) {
    let entries = String::from_iter(keys.iter().take(PAGE_KEYS).map(|key| {
        format!("<Contents><Key>{key}</Key><Size>1</Size><LastModified>2020-01-01T00:00:00.000Z</LastModified></Contents>")
    }));
    let is_truncated = keys.len() > PAGE_KEYS;
    let body = format!(
        "<ListBucketResult><IsTruncated>{is_truncated}</IsTruncated>{entries}</ListBucketResult>"
    );
    (200, body)
}

/// A bucket that sends no token, and continues only after the key in this parameter.
fn bucket_with(parameter: &'static str, keys: Vec<String>) -> String {
    mock(move |head| {
        let value = head
            .split(['?', '&', ' '])
            .find_map(|it| it.strip_prefix(parameter));
        let after = value.unwrap_or_default().replace("%2F", "/");
        let listed = keys.iter().position(|it| *it == after);
        page(&keys[listed.map_or(0, |at| at + 1)..])
    })
}

/// A bucket that takes only the access key with this id.
fn bucket_for(key_id: &'static str) -> String {
    mock(
        move |head| match head.contains(&format!("Credential={key_id}/")) {
            true => page(&keys()[..3]),
            false => refusal("InvalidAccessKeyId", ""),
        },
    )
}

fn refusal(code: &str, message: &str) -> (u16, String) {
    let body = format!("<Error><Code>{code}</Code><Message>{message} hush</Message></Error>");
    (403, body)
}

#[test]
fn a_truncated_listing_without_a_token_goes_on() {
    for parameter in ["start-after=", "marker="] {
        let listed = list(&bucket_with(parameter, keys()), KEY);
        assert_prints(&listed, 0, &["\"segments\":3", "\"bytes\":9"]);
    }
}

#[test]
fn a_listing_passes_foreign_keys_tokens_and_a_busy_service() {
    let (all, requests) = (
        [vec!["a//b".to_owned()], keys()].concat(),
        AtomicUsize::new(0),
    );
    let bucket = mock(move |head| {
        if requests.fetch_add(1, Relaxed) == 1 {
            return (503, String::new());
        }
        let token = head
            .split(['?', '&'])
            .find_map(|it| it.strip_prefix("continuation-token="));
        let from = token.map_or(0, |it| it.parse().unwrap());
        let next = format!(
            "true</IsTruncated><NextContinuationToken>{}</NextContinuationToken>",
            from + PAGE_KEYS
        );
        (
            200,
            page(&all[from..]).1.replace("true</IsTruncated>", &next),
        )
    });
    assert_prints(&list(&bucket, KEY), 0, &["\"bytes\":9"]);
}

#[test]
fn a_listing_that_cannot_be_completed_is_an_error() {
    let fixed = |body: &'static str| mock(move |_| (200, body.to_owned()));
    for (bucket, cause) in [
        (
            bucket_with("none=", keys()),
            "ignores start-after and marker",
        ),
        (
            bucket_with("start-after=", keys().into_iter().rev().collect()),
            "does not sort",
        ),
        (
            fixed("<R><IsTruncated>true</IsTruncated></R>"),
            "truncated after 0 objects",
        ),
        (fixed("<html><body>Welcome</body></html>"), "no listing"),
    ] {
        assert_fails(&list(&bucket, KEY), cause);
    }
}

#[test]
fn a_refusal_of_the_bucket_names_its_cause() {
    for (code, message, cause) in [
        ("AccessDenied", "Access Denied", RIGHTS),
        (
            "AccessDenied",
            "not authorized to perform: kms:Decrypt",
            "KMS refuses",
        ),
        ("KMS.DisabledException", "", "KMS refuses"),
        ("InvalidObjectState", "", "is archived"),
        (
            "AccessDenied",
            "explicit deny in a VPC endpoint policy",
            "a VPC endpoint policy",
        ),
        ("QuotaExceeded", "", "QuotaExceeded"),
        ("InvalidAccessKeyId", "", "AWS_ACCESS_KEY_ID"),
    ] {
        assert_fails(&list(&mock(move |_| refusal(code, message)), KEY), cause);
    }
    assert_fails(&list(&mock(|_| (403, "<html>".into())), KEY), "a proxy");
}

#[test]
fn a_web_identity_gets_its_key_or_its_refusal_from_sts() {
    let sts = mock(|head| {
        match head.contains("RoleArn=granted") {
        true => (
            200,
            "<R><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>web</AccessKeyId>\
             <SecretAccessKey>hush</SecretAccessKey><SessionToken>hush</SessionToken>\
             <Expiration>2100-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult></R>"
                .into(),
        ),
        false => refusal("AccessDenied", ""),
    }
    });
    let (bucket, token) = (bucket_for("web"), file_with("hush"));
    let as_role = |role| {
        let variables = [
            ("AWS_ENDPOINT_URL_STS", sts.as_str()),
            (
                "AWS_WEB_IDENTITY_TOKEN_FILE",
                token.path().to_str().unwrap(),
            ),
            ("AWS_ROLE_ARN", role),
        ];
        list(&bucket, &variables)
    };
    assert_prints(&as_role("granted"), 0, &["\"segments\":1"]);
    let cause = format!("STS at {sts} for the role other: 403 Forbidden, AccessDenied");
    assert_fails(&as_role("other"), &cause);
}

#[test]
fn a_container_gets_its_key_or_its_refusal_from_its_endpoint() {
    let agent = mock(|head| {
        let is_granted =
            head.starts_with("GET /open") || head.lines().any(|it| it == "authorization: right");
        let key = r#"{"AccessKeyId":"pod","SecretAccessKey":"hush","Token":"hush","Expiration":"2100-01-01T00:00:00Z"}"#;
        if is_granted {
            (200, key.into())
        } else {
            (403, "hush".into())
        }
    });
    let bucket = bucket_for("pod");
    let with = |path: &str, variable: &str, value: &str| {
        let url = format!("{agent}/{path}");
        list(
            &bucket,
            &[
                ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &url),
                (variable, value),
            ],
        )
    };
    let (text, file) = (
        "AWS_CONTAINER_AUTHORIZATION_TOKEN",
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    );
    let (right, wrong) = (file_with("right\n"), file_with("hush"));
    for granted in [
        with("", text, "right"),
        with("", file, right.path().to_str().unwrap()),
        with("open", text, ""),
    ] {
        assert_prints(&granted, 0, &["\"segments\":1"]);
    }
    let refused = with("hush", file, wrong.path().to_str().unwrap());
    assert_fails(&refused, &format!("Pod Identity) at {agent}: 403"));
}

#[test]
fn a_key_comes_from_a_profile() {
    let (home, bucket) = (TempDir::new().unwrap(), bucket_for("own"));
    std::fs::create_dir(home.path().join(".aws")).unwrap();
    let profiles = "[default]\naws_access_key_id = own\naws_secret_access_key = hush\n\
                    [other]\naws_access_key_id = other\naws_secret_access_key = hush\n";
    std::fs::write(home.path().join(".aws/credentials"), profiles).unwrap();
    let as_profile = |name| {
        let variables = [
            ("HOME", home.path().to_str().unwrap()),
            ("AWS_SHARED_CREDENTIALS_FILE", ""),
            ("AWS_PROFILE", name),
        ];
        list(&bucket, &variables)
    };
    assert_prints(&as_profile(""), 0, &["\"segments\":1"]);
    assert_fails(&as_profile("other"), "access key (from the profile other");
}
