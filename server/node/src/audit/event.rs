//! What a line of the audit log says. Texts of clients are cut here, so that an event has a limited size.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use protocol::error::ErrorCode;

use crate::clock;

/// Names may have 32 KiB.
const NAME_BYTES_MAX: usize = 1000;
pub const DETAILS_BYTES_MAX: usize = 8192;

#[derive(Clone, Debug)]
pub struct Event {
    pub activity: Activity,
    /// For a change the action, such as `delete a topic`.
    pub message: &'static str,
    /// Of the first one, if the line stands for several events.
    pub time_ms: i64,
    /// The end of the period that the line stands for.
    pub end_ms: Option<i64>,
    pub client: Option<Arc<Client>>,
    /// The API of a request, or the mechanism of a login.
    pub operation: &'static str,
    pub resource: Option<Resource>,
    pub details: String,
    pub outcome: Outcome,
    /// The number of events, if the line stands for several.
    pub count: Option<u64>,
    /// Of the batches that were read or written.
    pub bytes: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Activity {
    Create,
    Read,
    Update,
    Delete,
    Login,
    Start,
    Stop,
    Gap,
}

/// The author of an event.
#[derive(Clone, Debug)]
pub struct Client {
    /// The principal. Of a failed login it is the name that the client gave, if any.
    pub user: String,
    /// The port is 0 if it is not known.
    pub address: SocketAddr,
    pub id: Option<String>,
    pub correlation_id: Option<i32>,
    /// The broker that has sent the request in an Envelope.
    pub forwarded_by: Option<IpAddr>,
}

#[derive(Clone, Debug)]
pub struct Resource {
    /// As ACLs name it, such as `Topic`.
    pub kind: &'static str,
    pub name: String,
}

/// A result that is no success has the name of its error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Success,
    Failure(&'static str),
    /// The change may have been made, or be made later.
    Unknown(&'static str),
}

impl Event {
    /// A success at the present time.
    pub fn new(activity: Activity, message: &'static str) -> Event {
        Event {
            activity,
            message,
            time_ms: clock::now_ms().0,
            end_ms: None,
            client: None,
            operation: "",
            resource: None,
            details: String::new(),
            outcome: Outcome::Success,
            count: None,
            bytes: None,
        }
    }

    /// Lines are missing between a time and now.
    pub(super) fn gap(cause: &'static str, since_ms: i64) -> Event {
        Event {
            time_ms: since_ms,
            end_ms: Some(clock::now_ms().0),
            outcome: Outcome::Failure("GAP"),
            ..Event::new(Activity::Gap, "lines are missing").with_details(cause)
        }
    }

    pub fn with_details(mut self, details: &str) -> Event {
        let (shown, rest) = details.split_at(details.floor_char_boundary(DETAILS_BYTES_MAX));
        self.details = [shown, if rest.is_empty() { "" } else { "..." }].concat();
        self
    }

    /// About its memory, as if it did not share its client.
    pub(super) fn memory_bytes(&self) -> usize {
        let of_client = |it: &Arc<Client>| it.user.len() + it.id.as_ref().map_or(0, String::len);
        size_of::<(Event, Client)>()
            + self.client.as_ref().map_or(0, of_client)
            + self.resource.as_ref().map_or(0, |it| it.name.len())
            + self.details.len()
    }
}

impl Client {
    pub fn new(user: &str, address: SocketAddr, id: Option<&str>) -> Client {
        Client {
            user: cut(user).to_owned(),
            address: SocketAddr::new(address.ip().to_canonical(), address.port()),
            id: id.map(|id| cut(id).to_owned()),
            correlation_id: None,
            forwarded_by: None,
        }
    }
}

impl Resource {
    pub fn new(kind: &'static str, name: &str) -> Resource {
        let name = cut(name).to_owned();
        Resource { kind, name }
    }
}

impl Outcome {
    /// The outcome that an error code of a response stands for.
    pub fn of(code: i16) -> Outcome {
        match ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => Outcome::Success,
            error @ (ErrorCode::RequestTimedOut | ErrorCode::UnknownServerError) => {
                Outcome::Unknown(error.name())
            }
            error => Outcome::Failure(error.name()),
        }
    }

    pub fn code(self) -> &'static str {
        match self {
            Outcome::Success => "SUCCESS",
            Outcome::Failure(code) | Outcome::Unknown(code) => code,
        }
    }
}

pub(super) fn cut(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}
