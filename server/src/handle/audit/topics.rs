//! The audit rules for creating, growing and deleting topics.

use controller::image::ConfigResourceType;
use node::audit::Activity::{Create, Delete, Update};
use protocol::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsResponse};
use protocol::messages::create_topics::{CreateTopicsRequest, CreateTopicsResponse};
use protocol::messages::delete_topics::{DeleteTopicsRequest, DeleteTopicsResponse};

use super::settings::setting;
use super::{Errors, Rule, listed};

pub static CREATE: Rule = Rule::new(Create, "create a topic", |exchange, changes| {
    let (request, response) =
        exchange.decode(CreateTopicsRequest::decode, CreateTopicsResponse::decode)?;
    let errors = Errors::new(
        0,
        response.topics.iter().map(|it| (&*it.name, it.error_code)),
    );
    for topic in request.topics.iter().filter(|_| !request.validate_only) {
        let (partitions, replicas) = match topic.assignments.first() {
            Some(first) => (
                topic.assignments.len() as i32,
                first.broker_ids.len() as i32,
            ),
            None => (topic.num_partitions, topic.replication_factor.into()),
        };
        // -1 asks for the default.
        let sizes = [("partitions", partitions), ("replicas", replicas)].into_iter();
        let sizes = sizes.filter(|(_, count)| *count != -1);
        let sizes = sizes.map(|(what, count)| format!("{what}={count}"));
        let kind = ConfigResourceType::Topic as i8;
        let settings = topic.configs.iter();
        let settings = settings.map(|it| setting(kind, &it.name, "=", it.value.as_deref()));
        let details = listed(sizes.chain(settings));
        changes.add(("Topic", &topic.name), errors.of(&&*topic.name), &details);
    }
    Ok(())
});

pub static GROW: Rule = Rule::new(Update, "add partitions to a topic", |exchange, changes| {
    let (request, response) = exchange.decode(
        CreatePartitionsRequest::decode,
        CreatePartitionsResponse::decode,
    )?;
    let errors = Errors::new(
        0,
        response.results.iter().map(|it| (&*it.name, it.error_code)),
    );
    for topic in request.topics.iter().filter(|_| !request.validate_only) {
        let details = format!("partitions={}", topic.count);
        changes.add(("Topic", &topic.name), errors.of(&&*topic.name), &details);
    }
    Ok(())
});

pub static DELETE: Rule = Rule::new(Delete, "delete a topic", |exchange, changes| {
    let (_, response) =
        exchange.decode(DeleteTopicsRequest::decode, DeleteTopicsResponse::decode)?;
    for topic in &response.responses {
        let name = exchange.topic_name(topic.name.as_deref().unwrap_or_default(), topic.topic_id);
        changes.add(("Topic", &name), topic.error_code, "");
    }
    Ok(())
});
