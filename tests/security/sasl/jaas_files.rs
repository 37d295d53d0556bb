//! JAAS files with leftovers and slips that Java accepts.

use super::*;

/// Starts a node whose section `KafkaServer` has these modules, and returns the error of each PLAIN login.
fn log_in(target: Target, modules: &str, logins: &[(&str, &str)]) -> Vec<i16> {
    let (listener, file) = (SaslListener::new(), NamedTempFile::new().unwrap());
    fs::write(&file, format!("KafkaServer {{ {modules} }};")).unwrap();
    let option = format!(
        "-Djava.security.auth.login.config={}",
        file.path().display()
    );
    let setup = listener.add_to(Setup::new(), target);
    let setup = setup.set("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256");
    let setup = setup
        .variable("KAFKA_OPTS", &option)
        .variable("JAVA_TOOL_OPTIONS", &option);
    let _node = Node::start_with(setup);
    let messages = logins
        .iter()
        .map(|(user, password)| format!("\0{user}\0{password}"));
    messages
        .map(|it| authenticate(&mut listener.begin("PLAIN"), &it).error)
        .collect()
}

#[test]
fn a_text_in_quotes_ends_with_its_line_unless_that_is_continued() {
    let modules = format!("{PLAIN_MODULE} user_a=\"open\n user_b=\"x\\\ny\";");
    assert_eq!(
        log_in(
            Target::selected(),
            &modules,
            &[("a", "open"), ("b", "x\ny")]
        ),
        [0, 0]
    );
}

#[test]
fn separators_and_double_braces_need_no_option() {
    let modules = PLAIN_MODULE.to_owned() + r#" user_a="x${/}y${{z}}";"#;
    assert_eq!(
        log_in(Target::selected(), &modules, &[("a", "x/y${{z}}")]),
        [0]
    );
}

#[test]
fn modules_of_other_mechanisms_add_no_user() {
    let modules = format!(
        "com.sun.security.auth.module.Krb5LoginModule optional doNotPrompt=true;\n\
         org.apache.zookeeper.server.auth.DigestLoginModule required user_z=z;\n\
         {PLAIN_MODULE} user_a=a;"
    );
    assert_eq!(
        log_in(Target::selected(), &modules, &[("a", "a"), ("z", "z")]),
        [0, SASL_AUTHENTICATION_FAILED]
    );
}

/// Kafka starts too, but closes the connection of such a login.
#[test]
fn plain_may_be_enabled_without_its_module() {
    let modules = format!("{SCRAM_MODULE} user_a=a;");
    assert_eq!(
        log_in(Target::Chiplog, &modules, &[("a", "a")]),
        [SASL_AUTHENTICATION_FAILED]
    );
}
