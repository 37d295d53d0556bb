//! The scenario that measures what 10,000 ACLs cost. Each run has new brokers, because a process keeps its
//! memory layout.

use generator::clock::Nanos;
use generator::produce::{PausableProduceBenchRun, ProduceBenchOptions};
use generator::{BenchError, Result};
use protocol::error::ErrorCode;

use super::BenchScenarioRunner;
use super::alternating_slices::{BenchFeatureOverheadResult, alternate, in_order_of_run};
use crate::access_requests::{AccessRequests, BenchAclPermissionType, BenchTopicAcl};
use crate::broker::BenchBrokerExtraConfig;
use crate::compared_server::BenchServerUnderTest;
use crate::options::BrokerComparisonBenchParticipant;
use crate::scenario::BenchScenario::{Acls, Small};
use crate::workloads::{self, NamedMetrics};

const ACLS: usize = 10_000;
/// The ACLs for the prefix of all topics, one of them for the measured user. The others have a pattern each.
const ACLS_OF_THE_PREFIX: usize = 100;
const ACL_USERS: usize = 1_000;
const USER: &str = "ANONYMOUS";
const TOPIC_PREFIX: &str = "small-";
/// A name among those of the ACLs, so that a lookup does not end early.
const TOPIC: &str = "small-5001";
/// Brokers need no ACLs of their own: the cluster has none, and so allows everyone.
const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                          allow.everyone.if.no.acl.found=true\n";

/// The timeout for a new ACL to take effect.
const DENIED_WITHIN: Nanos = Nanos(10_000_000_000);

impl BenchScenarioRunner<'_> {
    pub(super) fn acls(&mut self) -> Result<()> {
        for run in 0..self.options.runs {
            for side in self.options.broker_sides() {
                let (without, with) = in_order_of_run(
                    run,
                    || self.start_for_acls(side, "without-acls", ""),
                    || self.start_for_acls(side, "with-acls", AUTHORIZER),
                )?;
                let acls: Vec<BenchTopicAcl> = (0..ACLS).map(acl).collect();
                with.admin()?.create_acls(&acls)?;
                let figures = self.compare(run, &without, &with)?;
                self.keep(Acls, side, run, figures);
                without.remove()?;
                with.remove()?;
            }
        }
        Ok(())
    }

    fn start_for_acls(
        &self,
        side: BrokerComparisonBenchParticipant,
        name: &str,
        settings: &str,
    ) -> Result<BenchServerUnderTest> {
        let additions = BenchBrokerExtraConfig {
            settings: settings.to_owned(),
            ..BenchBrokerExtraConfig::default()
        };
        BenchServerUnderTest::start_with(side, self.options, &self.dir.join(name), &additions)
    }

    fn compare(
        &self,
        run: usize,
        without: &BenchServerUnderTest,
        with: &BenchServerUnderTest,
    ) -> Result<NamedMetrics> {
        let small = workloads::load(Small, self.options, self.options.seconds);
        let load =
            |server: &BenchServerUnderTest| server.load_by(&server.plain(), TOPIC, small.clone());
        for server in [without, with] {
            self.warm_up_by(Acls, server, |name| {
                let seconds = self.options.seconds.min(self.options.warmup);
                let round = ProduceBenchOptions {
                    warmup: 0.0,
                    ..workloads::load(Small, self.options, seconds)
                };
                let report = server.produce(&format!("{TOPIC_PREFIX}{name}"), round)?;
                Ok(workloads::produce_figures(Small, &(&report).into()))
            })?;
        }
        rustix::fs::sync();
        let costs = alternate(
            run,
            (without, load(without)),
            (with, load(with)),
            self.options.seconds,
            |to_with| require_denial(with, to_with),
        )?;
        Ok(figures(&costs))
    }
}

fn acl(number: usize) -> BenchTopicAcl {
    BenchTopicAcl {
        user: match number {
            0 => USER.to_owned(),
            _ => format!("user-{}", number % ACL_USERS),
        },
        topic: match number < ACLS_OF_THE_PREFIX {
            true => TOPIC_PREFIX.to_owned(),
            false => format!("{TOPIC_PREFIX}{number}"),
        },
        is_prefix: number < ACLS_OF_THE_PREFIX || number.is_multiple_of(2),
        permission: BenchAclPermissionType::Allow,
    }
}

/// Checks that the authorizer decides on the requests of the measured connections: a new ACL must stop them.
fn require_denial(
    server: &BenchServerUnderTest,
    producer: &mut PausableProduceBenchRun,
) -> Result<()> {
    server.admin()?.create_acls(&[BenchTopicAcl {
        user: USER.to_owned(),
        topic: TOPIC.to_owned(),
        is_prefix: false,
        permission: BenchAclPermissionType::Deny,
    }])?;
    let denied = ErrorCode::TopicAuthorizationFailed.code();
    match producer.run_for(DENIED_WITHIN) {
        Err(BenchError::Rejected { code, .. }) if code == denied => Ok(()),
        Err(error) => Err(error),
        Ok(_) => Err(BenchError::Unusable(format!(
            "an ACL that denies {TOPIC} has no effect: {USER} must not be a super user"
        ))),
    }
}

fn figures(costs: &BenchFeatureOverheadResult) -> NamedMetrics {
    let BenchFeatureOverheadResult { without, with, .. } = costs;
    vec![
        (
            "broker CPU-us/record without authorizer",
            without.cpu_us_per_record(),
        ),
        (
            "broker CPU-us/record with 10,000 ACLs",
            with.cpu_us_per_record(),
        ),
        ("with ACLs, % of without", 100.0 + costs.added_percent()),
        ("added by ACLs, %", costs.added_percent()),
        (
            "its standard error within a run",
            costs.standard_error_percent,
        ),
        ("records/s without authorizer", without.records_per_second()),
        ("records/s with 10,000 ACLs", with.records_per_second()),
    ]
}
