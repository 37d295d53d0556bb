//! Random moves, restarts and deletions of records, with overlapping segments and a store that fails now and then.

use chiplog_tests::cluster::Cluster;
use chiplog_tests::node::Target;
use chiplog_tests::rng::{Rng, replayed_seed};
use chiplog_tests::tiered::{self, Fault, Log, Store};

const STEPS: usize = 30;

#[test]
fn random_changes_lose_no_record_and_leave_no_object() {
    let seed = replayed_seed().unwrap_or(0);
    let (mut rng, mut faults) = (Rng::scrambled(seed), Rng::new(seed));
    let store = Store::s3();
    let mut cluster = tiered::cluster_of(&store, &[Target::Chiplog; 3], &|id, setup| {
        setup.set("log.segment.bytes", &(id * 330_000).to_string())
    });
    store.proxy().fail(move |_| {
        let fault = faults.one_of(&[Fault::Unavailable, Fault::CutBody]);
        faults.one_in(20).then_some(fault)
    });
    let (mut log, mut start) = (Log::create_on(&cluster, "t", &[1, 2]), 0);
    super::roll_as_brokers_do(&cluster[1], "t");
    for _ in 0..STEPS {
        let leader = &cluster[cluster.leader_in_sync("t")];
        log.write(leader, rng.below(40_usize) + 1);
        if rng.one_in(4) {
            start += rng.below(log.end() - start);
            println!("the log starts at {start}");
            log.delete_records(leader, start);
        }
        change(&mut cluster, &mut rng);
        log.assert_starts_at(&cluster[cluster.leader_in_sync("t")], start);
    }
    log.tier(&cluster[cluster.leader_in_sync("t")], 1);
    tiered::delete(&cluster[1], "t");
    store.wait_until_deleted("t");
}

fn change(cluster: &mut Cluster, rng: &mut Rng) {
    let id = rng.one_of(&[1, 2, 3]);
    if rng.percent(60) {
        let replicas = [id, id % 3 + 1];
        println!("the replicas are {replicas:?}");
        return tiered::reassign(cluster, "t", &replicas);
    }
    if rng.one_in(3) {
        println!("broker {id} is killed");
        cluster[id].kill();
    } else {
        println!("broker {id} stops");
        cluster[id].stop();
    }
    cluster[id].start_again();
    cluster.wait_until_all_say("all replicas are in sync", |it| {
        it.partitions
            .iter()
            .all(|it| it.in_sync.len() == it.replicas.len())
    });
}
