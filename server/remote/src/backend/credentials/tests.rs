//! Tests which source is chosen. Nothing here sends a request, and the only variables are those that a test names.

use config::tiering::Backend;
use tempfile::TempDir;

use super::*;

const WEB_IDENTITY: [(&str, &str); 2] = [
    ("AWS_ROLE_ARN", "web"),
    ("AWS_WEB_IDENTITY_TOKEN_FILE", "token"),
];
const ECS: (&str, &str) = ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/hush");

fn choose_in(
    region: &str,
    credentials: Credentials,
    variables: &[(&str, &str)],
) -> Result<Source, String> {
    let settings = format!("storage.s3.bucket.name=b storage.s3.region={region}");
    let Backend::S3(mut config) = crate::tests::config(&settings).backend else {
        panic!("expected S3");
    };
    config.credentials = credentials;
    Source::choose(&config, &|name| {
        let found = variables.iter().find(|it| it.0 == name);
        found.map(|it| it.1.to_owned())
    })
}

fn choose(credentials: Credentials, variables: &[(&str, &str)]) -> Result<Source, String> {
    choose_in("eu-west-1", credentials, variables)
}

fn home(config: &str, credentials: &str) -> TempDir {
    let home = TempDir::new().unwrap();
    let folder = home.path().join(".aws");
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(folder.join("config"), config).unwrap();
    std::fs::write(folder.join("credentials"), credentials).unwrap();
    home
}

#[test]
fn the_instance_is_chosen_only_by_a_setting() {
    for incomplete in ["", "AWS_ROLE_ARN", "AWS_CONTAINER_AUTHORIZATION_TOKEN"] {
        let error = choose(Credentials::Environment, &[(incomplete, "dummy")]).unwrap_err();
        assert!(error.contains("credentials.provider.class"), "{error}");
    }
    let key = KEY_VARIABLES.map(|it| (it, "dummy"));
    assert!(choose(Credentials::WebIdentity, &key).is_err());
    assert!(choose(Credentials::Profile, &key).is_err());
    assert!(choose(Credentials::EnvironmentOrInstance, &key[..1]).is_err());
    assert_eq!(
        choose(Credentials::EnvironmentOrInstance, &[]),
        Ok(Source::Instance)
    );
}

#[test]
fn the_default_chain_takes_the_first_source_that_exists() {
    let home = home(
        "",
        "[default]\naws_access_key_id=a\naws_secret_access_key=b",
    );
    let mut variables = Vec::new();
    for (added, chosen) in [
        (
            &[("HOME", home.path().to_str().unwrap())][..],
            "the profile default",
        ),
        (&[ECS], "the container's endpoint"),
        (&WEB_IDENTITY, "STS"),
        (&KEY_VARIABLES.map(|it| (it, "dummy")), "AWS_ACCESS_KEY_ID"),
    ] {
        variables.extend_from_slice(added);
        for setting in [Credentials::Environment, Credentials::EnvironmentOrInstance] {
            let name = choose(setting, &variables).unwrap().name();
            assert!(name.starts_with(chosen) && !name.contains("hush"), "{name}");
        }
    }
}

#[test]
fn sts_is_in_the_partition_of_the_bucket() {
    for (region, sts) in [
        ("cn-north-1", "https://sts.cn-north-1.amazonaws.com.cn"),
        ("eu-west-1", "https://sts.eu-west-1.amazonaws.com"),
    ] {
        let Ok(Source::WebIdentity(web)) =
            choose_in(region, Credentials::WebIdentity, &WEB_IDENTITY)
        else {
            panic!("expected a web identity");
        };
        let address = web.options().get_config_value(&Key::StsEndpoint);
        assert_eq!(address.as_deref(), Some(sts));
    }
}

#[test]
fn a_profile_is_joined_from_both_files() {
    let home = home(
        "[profile  p] # note\r\naws_access_key_id = old\r\naws_session_token = t#1 ; note\r\ns3 =\r\n  aws_session_token = nested\r\n\
         [p]\naws_session_token = other\n[profile web]\nrole_arn = r\nweb_identity_token_file = f",
        "[p]\n  AWS_ACCESS_KEY_ID = id\n  aws_secret_access_key = s==\n#aws_access_key_id = comment\n[q]\naws_access_key_id = q",
    );
    let named = |name| {
        let variables = [
            ("HOME", home.path().to_str().unwrap()),
            ("AWS_PROFILE", name),
        ];
        choose(Credentials::Profile, &variables)
    };
    let Ok(Source::File(KeyFile::Profile(profile))) = named("p") else {
        panic!("expected a profile");
    };
    let key = convert(profile.key().unwrap());
    assert_eq!(
        (&*key.key_id, &*key.secret_key, key.token.as_deref()),
        ("id", "s==", Some("t#1"))
    );
    assert!(named("web").unwrap().name().ends_with("for the role r"));
    assert!(named("q").unwrap_err().contains("must both be set"));
    assert!(named("none").unwrap_err().contains("does not exist"));
}

#[test]
fn a_profile_that_cannot_be_used_is_an_error_only_without_a_role() {
    let home = home("[default]\ncredential_process = program", "");
    let home = ("HOME", home.path().to_str().unwrap());
    let error = choose(Credentials::Environment, &[home]).unwrap_err();
    assert!(
        error.contains("credential_process is not supported"),
        "{error}"
    );
    let in_container = choose(Credentials::Environment, &[home, ECS]);
    assert!(matches!(in_container, Ok(Source::Container(_))));
    let on_instance = choose(Credentials::EnvironmentOrInstance, &[home]);
    assert_eq!(on_instance, Ok(Source::Instance));
}
