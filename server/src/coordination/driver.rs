//! Runs the state machine of one partition: its requests, its appends and its timer.
//!
//! A driver belongs to the shard that owns the partition. The machine handles one event at a time.
//! Its actions are carried out before the next event; events that these cause are queued, so the
//! machine is never borrowed twice.
//!
//! Invariants: every request gets one response. The result of every append is reported to the
//! machine once, before the machine is unloaded.
//!
//! An append whose outcome is unknown is repeated. Kafka gives up, and may then decide differently from what the log
//! says.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, VecDeque};
use std::rc::Rc;
use std::time::{Duration, Instant};

use broker::partition::result_collector::ResultCollector;
use broker::partition::{Acks, AppendOutcome, DelayedProduce, Partition};
use broker::shard::Shard;
use coordinator::state_machine::{
    CoordinatorAction, CoordinatorAppend, CoordinatorRequestId, CoordinatorWriteId,
    ProducerIdAndEpoch,
};
use coordinator::time::{CoordinatorMonotonicMs, CoordinatorTime};
use engine::TopicPartition;
use engine::append::AppendOrigin;
use logging::rate_limit::LineLimit;
use node::clock;
use protocol::batch::control::TransactionResult;
use protocol::error::ErrorCode;
use protocol::ids::Offset;
use ring::event::{LocalNotify, first_of};

use super::encode_batch::batch_of;
use super::{CoordinatorResult, HostedCoordinatorStateMachine, load};

/// The states of a coordinator's partition, as metrics name them.
pub const PARTITION_STATES: [&str; 3] = ["loading", "active", "failed"];

/// The state machine of one partition with its queue of events.
pub struct CoordinatorDriver<C: HostedCoordinatorStateMachine> {
    /// The shard that owns the partition.
    pub shard: Rc<Shard>,
    pub partition: Rc<Partition>,
    state: RefCell<CoordinatorDriverState<C>>,
    events: RefCell<VecDeque<CoordinatorEvent<C>>>,
    /// Whether an event is being handled. New events are queued.
    busy: Cell<bool>,
    /// Whether the shard still leads the partition in the driver's term. Afterwards nothing is
    /// appended, also when it leads again: then another driver has replayed the log.
    leads: Cell<bool>,
    /// Notified when the next deadline changes.
    deadline_moved: LocalNotify,
    /// The start of the machine's clock.
    began: Instant,
    /// When the partition was replayed.
    loaded_at: Cell<Option<Instant>>,
}

struct CoordinatorDriverState<C: HostedCoordinatorStateMachine> {
    machine: C,
    stage: CoordinatorLifecycle,
    waiting: HashMap<CoordinatorRequestId, CoordinatorResponseSlot<C>>,
    next_token: u64,
    appends_under_way: usize,
}

/// Where the response to a request goes.
type CoordinatorResponseSlot<C> = (Rc<ResultCollector<CoordinatorResult<C>>>, usize);

/// The states of a driver, in this order. A failed driver can only end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CoordinatorLifecycle {
    /// The partition is being replayed.
    Loading,
    /// The partition could not be replayed.
    Failed,
    /// Requests are accepted.
    Serving,
    /// Requests are rejected; appends are in progress.
    Ending,
    /// Every request has its response.
    Ended,
}

/// Reports the result of an effect to the machine.
type CoordinatorEffectReporter<C> =
    Box<dyn FnOnce(&mut C, CoordinatorTime, &mut Vec<CoordinatorAction<C>>)>;

enum CoordinatorEvent<C: HostedCoordinatorStateMachine> {
    Loaded,
    /// The origin is used for appends in a producer's transaction.
    Request(CoordinatorRequestId, C::Request, AppendOrigin),
    Appended(CoordinatorWriteId, Result<Offset, ErrorCode>),
    Marker(ProducerIdAndEpoch, TransactionResult, Offset),
    EffectDone(CoordinatorEffectReporter<C>),
    Time,
    End,
}

impl<C: HostedCoordinatorStateMachine> CoordinatorDriver<C> {
    /// Starts a driver, which replays its partition.
    pub fn begin(shard: &Rc<Shard>, partition: &Rc<Partition>) -> Rc<CoordinatorDriver<C>> {
        let driver = Rc::new(CoordinatorDriver {
            shard: shard.clone(),
            partition: partition.clone(),
            state: RefCell::new(CoordinatorDriverState {
                machine: C::new(shard, partition),
                stage: CoordinatorLifecycle::Loading,
                waiting: HashMap::new(),
                next_token: 0,
                appends_under_way: 0,
            }),
            events: RefCell::new(VecDeque::new()),
            busy: Cell::new(false),
            leads: Cell::new(true),
            deadline_moved: LocalNotify::new(),
            began: ring::timer::now(),
            loaded_at: Cell::new(None),
        });
        ring::spawn(driver.clone().run());
        driver
    }

    /// Sends a request to the machine. The response goes into `slot` of `gather`. Records that the
    /// machine appends in a producer's transaction have the given origin.
    pub fn call_coordinator(
        self: &Rc<Self>,
        request: C::Request,
        origin: AppendOrigin,
        gather: Rc<ResultCollector<CoordinatorResult<C>>>,
        slot: usize,
    ) {
        let mut state = self.state.borrow_mut();
        let error = match state.stage {
            CoordinatorLifecycle::Serving => {
                let token = CoordinatorRequestId(state.next_token);
                state.next_token += 1;
                state.waiting.insert(token, (gather, slot));
                drop(state);
                return self.handle(CoordinatorEvent::Request(token, request, origin));
            }
            CoordinatorLifecycle::Loading => ErrorCode::CoordinatorLoadInProgress,
            CoordinatorLifecycle::Failed => ErrorCode::CoordinatorNotAvailable,
            CoordinatorLifecycle::Ending | CoordinatorLifecycle::Ended => ErrorCode::NotCoordinator,
        };
        drop(state);
        gather.put(slot, Err(error));
    }

    /// Reports a transaction marker that was appended to the partition. While the partition is
    /// being replayed, markers are read from the log instead.
    pub fn marker_appended(
        self: &Rc<Self>,
        producer: ProducerIdAndEpoch,
        result: TransactionResult,
        at: Offset,
    ) {
        if self.state.borrow().stage == CoordinatorLifecycle::Serving {
            self.handle(CoordinatorEvent::Marker(producer, result, at));
        }
    }

    /// Reports the result of an effect to the machine, unless the driver has ended.
    pub fn report_effect(
        self: &Rc<Self>,
        report: impl FnOnce(&mut C, CoordinatorTime, &mut Vec<CoordinatorAction<C>>) + 'static,
    ) {
        self.handle(CoordinatorEvent::EffectDone(Box::new(report)));
    }

    /// Rejects new requests, and ends once the appends in progress are done.
    pub fn end(self: &Rc<Self>) {
        self.handle(CoordinatorEvent::End);
    }

    /// As [`Self::end`], because the shard no longer leads the partition.
    pub fn end_term(self: &Rc<Self>) {
        self.leads.set(false);
        self.end();
    }

    /// Calls `look` with the machine, if that serves requests.
    pub fn inspect<T>(&self, look: impl FnOnce(&C, CoordinatorTime) -> T) -> Option<T> {
        let state = self.state.borrow();
        (state.stage == CoordinatorLifecycle::Serving).then(|| look(&state.machine, self.now()))
    }

    /// An index into [`PARTITION_STATES`]; `None` once the driver ends.
    pub fn partition_state(&self) -> Option<usize> {
        match self.state.borrow().stage {
            CoordinatorLifecycle::Loading => Some(0),
            CoordinatorLifecycle::Serving => Some(1),
            CoordinatorLifecycle::Failed => Some(2),
            CoordinatorLifecycle::Ending | CoordinatorLifecycle::Ended => None,
        }
    }

    /// How long the replay took, if it ended at most `age_max` ago.
    pub fn load_time_if_within(&self, age_max: Duration) -> Option<Duration> {
        let loaded_at = self.loaded_at.get()?;
        let is_recent = ring::timer::now().saturating_duration_since(loaded_at) <= age_max;
        is_recent.then(|| loaded_at.saturating_duration_since(self.began))
    }

    /// Replays the partition, then calls the machine at each of its deadlines.
    async fn run(self: Rc<Self>) {
        let began = ring::timer::now();
        let replayed = load::replay(&self).await;
        if self.has_ended() {
            return; // The log may have been cut or closed during the replay.
        }
        match replayed {
            Ok(0) => {}
            Ok(records) => tracing::info!(
                partition = %TopicPartition::new(C::TOPIC, self.partition.key.partition),
                records,
                ms = began.elapsed().as_millis(),
                "loaded the state of a coordinator"
            ),
            Err(error) => {
                tracing::error!(
                    partition = %TopicPartition::new(C::TOPIC, self.partition.key.partition),
                    %error,
                    "could not load the state of a coordinator; its groups or transactions are \
                     unavailable until the node is restarted"
                );
                self.state.borrow_mut().stage = CoordinatorLifecycle::Failed;
                return;
            }
        }
        self.loaded_at.set(Some(Instant::now()));
        self.handle(CoordinatorEvent::Loaded);
        loop {
            let deadline = {
                let state = self.state.borrow();
                match state.stage {
                    CoordinatorLifecycle::Ended => return,
                    CoordinatorLifecycle::Serving => state.machine.next_deadline(),
                    CoordinatorLifecycle::Loading
                    | CoordinatorLifecycle::Failed
                    | CoordinatorLifecycle::Ending => None,
                }
            };
            let now = self.now().elapsed;
            match deadline {
                Some(at) if at <= now => {
                    self.handle(CoordinatorEvent::Time);
                    ring::yield_to_end_of_turn().await;
                }
                Some(at) => {
                    let left = Duration::from_millis((at - now) as u64);
                    first_of(ring::timer::sleep(left), self.deadline_moved.wait()).await;
                }
                None => self.deadline_moved.wait().await,
            }
        }
    }

    /// Whether all requests are complete, and no more are accepted.
    pub(super) fn has_ended(&self) -> bool {
        self.state.borrow().stage == CoordinatorLifecycle::Ended
    }

    /// Calls `call` with the machine during a replay.
    pub(super) fn with_machine<T>(&self, call: impl FnOnce(&mut C) -> T) -> T {
        call(&mut self.state.borrow_mut().machine)
    }

    fn now(&self) -> CoordinatorTime {
        let elapsed = ring::timer::now().duration_since(self.began);
        CoordinatorTime {
            wall: clock::now_ms(),
            elapsed: CoordinatorMonotonicMs(elapsed.as_millis() as i64),
        }
    }

    fn handle(self: &Rc<Self>, event: CoordinatorEvent<C>) {
        self.events.borrow_mut().push_back(event);
        if self.busy.replace(true) {
            return;
        }
        let deadline = self.state.borrow().machine.next_deadline();
        loop {
            let Some(event) = self.events.borrow_mut().pop_front() else {
                break;
            };
            let origin = match &event {
                CoordinatorEvent::Request(_, _, origin) => *origin,
                _ => AppendOrigin::Coordinator,
            };
            let mut actions = Vec::new();
            self.step(event, &mut actions);
            for action in actions {
                self.carry_out(action, origin);
            }
        }
        self.busy.set(false);
        let state = self.state.borrow();
        if state.stage == CoordinatorLifecycle::Ended || state.machine.next_deadline() != deadline {
            self.deadline_moved.notify();
        }
    }

    fn step(&self, event: CoordinatorEvent<C>, out: &mut Vec<CoordinatorAction<C>>) {
        let now = self.now();
        let mut state = self.state.borrow_mut();
        let state = &mut *state;
        state.machine.follow_metadata(&self.shard);
        match event {
            CoordinatorEvent::Loaded => {
                if state.stage == CoordinatorLifecycle::Loading {
                    state.stage = CoordinatorLifecycle::Serving;
                    state.machine.on_loaded(now, out);
                }
            }
            CoordinatorEvent::Request(token, request, _) => {
                state.machine.on_request(now, token, request, out)
            }
            CoordinatorEvent::Appended(write, result) => {
                state.appends_under_way -= 1;
                self.log_append(result);
                state.machine.on_appended(now, write, result, out);
            }
            CoordinatorEvent::Marker(producer, result, at) => {
                state.machine.replay_marker(producer, result, at)
            }
            CoordinatorEvent::EffectDone(report) => {
                if matches!(
                    state.stage,
                    CoordinatorLifecycle::Serving | CoordinatorLifecycle::Ending
                ) {
                    report(&mut state.machine, now, out);
                }
            }
            CoordinatorEvent::Time => {
                if state.stage == CoordinatorLifecycle::Serving {
                    state.machine.on_time(now, out);
                }
            }
            CoordinatorEvent::End => match state.stage {
                CoordinatorLifecycle::Serving => state.stage = CoordinatorLifecycle::Ending,
                CoordinatorLifecycle::Loading | CoordinatorLifecycle::Failed => {
                    state.stage = CoordinatorLifecycle::Ended
                }
                CoordinatorLifecycle::Ending | CoordinatorLifecycle::Ended => {}
            },
        }
        let is_append =
            |action: &&CoordinatorAction<C>| matches!(action, CoordinatorAction::Append(_));
        state.appends_under_way += out.iter().filter(is_append).count();
        if state.stage == CoordinatorLifecycle::Ending && state.appends_under_way == 0 {
            state.machine.on_unload(out);
            state.stage = CoordinatorLifecycle::Ended;
        }
    }

    /// Clients see only that the coordinator is not available.
    fn log_append(&self, result: Result<Offset, ErrorCode>) {
        static FAILURES: LineLimit = LineLimit::few();
        match result {
            // An old epoch is the client's error, and is returned to it.
            Ok(_) | Err(ErrorCode::NotLeaderOrFollower | ErrorCode::InvalidProducerEpoch) => {
                tracing::debug!(
                    partition = %self.partition.name(),
                    ?result,
                    "an append of a coordinator has ended"
                )
            }
            Err(error) => {
                if let Some(more) = FAILURES.due((C::TOPIC, error)) {
                    tracing::warn!(
                        partition = %self.partition.name(),
                        error = error.name(),
                        "a coordinator could not store a change; its groups or transactions make no \
                         progress while this lasts{more}"
                    );
                }
            }
        }
    }

    fn carry_out(self: &Rc<Self>, action: CoordinatorAction<C>, origin: AppendOrigin) {
        match action {
            CoordinatorAction::Response(token, response) => {
                let waiting = self.state.borrow_mut().waiting.remove(&token);
                let (gather, slot) = waiting.expect("a request gets a response once");
                gather.put(slot, Ok(response));
            }
            CoordinatorAction::Append(append) => match append.producer {
                Some(_) => self.append(&append, origin),
                None => self.append(&append, C::origin_of(&append)),
            },
            CoordinatorAction::Effect(effect) => C::carry_out(self, effect),
        }
    }

    fn append(self: &Rc<Self>, append: &CoordinatorAppend, origin: AppendOrigin) {
        let write = append.write;
        let ready = match self.leads.get() {
            true => self.partition.require_in_sync(),
            false => Err(ErrorCode::NotLeaderOrFollower),
        };
        if let Err(error) = ready {
            self.handle(CoordinatorEvent::Appended(write, Err(error)));
            return;
        }
        let settings = C::append_settings(&self.shard);
        let batch = batch_of(append, clock::now_ms(), settings.compression);
        let driver = self.clone();
        let wait = on_replicated(ring::timer::now() + settings.timeout, move |result| {
            driver.handle(CoordinatorEvent::Appended(write, result));
        });
        self.partition.append(batch, origin, wait);
    }
}

/// Waits for all in-sync replicas to have one batch, and then calls `done` with its offset.
pub(super) fn on_replicated(
    deadline: Instant,
    done: impl FnOnce(Result<Offset, ErrorCode>) + 'static,
) -> DelayedProduce {
    let done = move |outcomes: Vec<AppendOutcome>| match outcomes[0].error {
        ErrorCode::None => done(Ok(outcomes[0].base_offset)),
        error => done(Err(error)),
    };
    DelayedProduce {
        acks: Acks::All,
        deadline,
        gather: ResultCollector::new(1, done),
        slot: 0,
    }
}
