//! Writes an event as a JSON object of the Open Cybersecurity Schema Framework (OCSF). What that has no attribute
//! for is in `unmapped`.

use protocol::ids::BrokerId;
use serde_json::{Value, json};

use super::event::{Activity, Event, Outcome};

const SCHEMA_VERSION: &str = "1.10.0";
const PRODUCT: &str = "chiplog";
/// The id of a value that an enumeration lacks. The attribute beside it has the name.
const OTHER: u32 = 99;

/// The `class_uid`, whose thousands are the category, and the name.
type Class = (u32, &'static str);

const AUTHENTICATION: Class = (3002, "Authentication");
const LIFECYCLE: Class = (6002, "Application Lifecycle");
const API: Class = (6003, "API Activity");
const ERROR: Class = (6008, "Application Error");

/// Returns the line without its line break.
pub(super) fn line(event: &Event, node: Option<BrokerId>) -> String {
    let (class, activity_id, activity) = classify(event.activity);
    let (status_id, status, severity_id) = match event.outcome {
        Outcome::Failure(_) if class == ERROR => (2, "Failure", 4),
        Outcome::Failure(_) => (2, "Failure", 2),
        Outcome::Unknown(_) => (0, "Unknown", 2),
        Outcome::Success => (1, "Success", 1),
    };
    let client = event.client.as_deref();
    let user = client.map(|it| json!({"name": it.user}));
    let request = client.and_then(|it| it.correlation_id);
    let mut line = json!({
        "time": event.time_ms,
        "start_time": event.end_ms.map(|_| event.time_ms),
        "end_time": event.end_ms,
        "message": event.message,
        "category_uid": class.0 / 1000,
        "class_uid": class.0,
        "class_name": class.1,
        "activity_id": activity_id,
        "activity_name": activity,
        "type_uid": type_uid(event.activity),
        "severity_id": severity_id,
        "status_id": status_id,
        "status": status,
        "status_code": event.outcome.code(),
        "count": event.count,
        "actor": {
            "user": user,
            "application": {"name": client.and_then(|it| it.id.as_ref())},
        },
        "src_endpoint": {
            "ip": client.map(|it| it.address.ip().to_string()),
            "port": client.map(|it| it.address.port()).filter(|port| *port != 0),
            "intermediate_ips": client.and_then(|it| it.forwarded_by).map(|it| [it.to_string()]),
        },
        "resources": event.resource.as_ref().map(|it| [json!({"type": it.kind, "name": it.name})]),
        "unmapped": {
            "details": (!event.details.is_empty()).then_some(&event.details),
            "bytes": event.bytes,
        },
        "metadata": {
            "version": SCHEMA_VERSION,
            "product": {"name": PRODUCT, "vendor_name": PRODUCT},
            "reporter": {"uid": node.map(|it| it.0.to_string())},
        },
    });
    match class {
        API => {
            let request = json!({"uid": request.map(|it| it.to_string())});
            line["api"] = json!({"operation": event.operation, "request": request});
        }
        AUTHENTICATION => {
            line["user"] = json!(user);
            line["auth_protocol_id"] = json!(OTHER);
            line["auth_protocol"] = json!(event.operation);
            line["service"] = json!({"name": PRODUCT});
        }
        LIFECYCLE => line["application"] = json!({"name": PRODUCT}),
        _ => {}
    }
    remove_empty(&mut line);
    logging::text::json_for_terminals(line.to_string())
}

/// The time of the last complete line in the end of a file, unless that line records a stop.
pub(super) fn time_unless_stopped(tail: &str) -> Option<i64> {
    let mut lines = tail.lines().rev();
    let line: Value = lines.find_map(|it| serde_json::from_str(it).ok())?;
    (line["time"].as_i64()).filter(|_| line["type_uid"] != type_uid(Activity::Stop))
}

fn type_uid(activity: Activity) -> u32 {
    let ((class, _), id, _) = classify(activity);
    class * 100 + id
}

fn classify(activity: Activity) -> (Class, u32, &'static str) {
    match activity {
        Activity::Create => (API, 1, "Create"),
        Activity::Read => (API, 2, "Read"),
        Activity::Update => (API, 3, "Update"),
        Activity::Delete => (API, 4, "Delete"),
        Activity::Login => (AUTHENTICATION, 1, "Logon"),
        Activity::Start => (LIFECYCLE, 3, "Start"),
        Activity::Stop => (LIFECYCLE, 4, "Stop"),
        Activity::Gap => (ERROR, 1, "General Error"),
    }
}

/// The schema allows neither nulls nor objects without members. Returns whether anything is left.
fn remove_empty(value: &mut Value) -> bool {
    match value {
        Value::Object(members) => {
            members.retain(|_, member| remove_empty(member));
            !members.is_empty()
        }
        other => !other.is_null(),
    }
}
