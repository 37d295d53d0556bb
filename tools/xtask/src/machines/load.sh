# Runs three nodes of the program $1 with TLS, kills the active controller under load and then all
# nodes, and requires that every acknowledged record is read. Node N has the port N9092.
uname -srvm
[ -e chiplog ] || ln -s "$1" chiplog
RATE=50 RECORDS=3000 WAIT_SECONDS=300

step() {
    echo "--- $(date +%T) $1"
}

fail() {
    tail -n 30 ./*.log
    echo "$1"
    exit 1
}

wait_until() {
    deadline=$(($(date +%s) + WAIT_SECONDS))
    until "$@" > wait.log 2>&1; do
        [ "$(date +%s)" -lt $deadline ] || fail "timed out: $*"
        sleep 3
    done
}

start() {
    chiplog serve --config "$1.properties" >> "node$1.log" 2>&1 &
    echo $! > "$1.pid"
}

crash() {
    step "kill -9 of node $1"
    kill -9 "$(cat "$1.pid")"
    wait "$(cat "$1.pid")" || true
}

wait_until_in_sync() {
    for id in 1 2 3; do wait_until chiplog health in-sync --broker $id --wait 30; done
}

# It also ends the wait for a load that has failed.
has_records() {
    kill -0 "$load" || return 0
    chiplog get-offsets --topic 'chiplog-bench-.*' | grep ':[1-9][0-9]*$'
}

leads_nothing() {
    chiplog topics --describe > topics.txt && ! grep -w "Leader: $1" topics.txt
}

# The kernel's own count of the completions in the node's rings.
require_io_uring() {
    completions=$(cat "/proc/$(cat "$1.pid")"/fdinfo/* 2> /dev/null | awk '/^CqTail:/ { n += $2 } END { print n + 0 }')
    echo "node $1 has had $completions completions of io_uring"
    [ "$completions" -ge 100 ] || fail "node $1 has not used io_uring"
}

chiplog cluster init --dir cluster --log-dirs "$PWD/data{id}" localhost:19092 localhost:29092 localhost:39092 > /dev/null
export CHIPLOG_COMMAND_CONFIG=$PWD/cluster/admin.properties
for id in 1 2 3; do
    chiplog cluster install --new-cluster "cluster/nodes/localhost_${id}9092.properties" --to $id.properties >> install.log 2>&1 ||
        fail "node $id was not installed"
    # The nodes share one slow CPU, and the brief heartbeats of the fast fail-over would double their idle load.
    cat >> $id.properties << END
chiplog.io=io_uring
num.shards=2
chiplog.fast.failover=false
broker.session.timeout.ms=20000
controller.quorum.election.timeout.ms=5000
controller.quorum.fetch.timeout.ms=10000
controller.quorum.request.timeout.ms=10000
initial.broker.registration.timeout.ms=${WAIT_SECONDS}000
offsets.topic.num.partitions=3
END
done
# Each login with SCRAM would take seconds to emulate.
sed -i -e 's/SASL_SSL/SSL/g' -e '/sasl\./d; /scram\./d; /^authorizer\./d; /^super\./d' cluster/admin.properties ./?.properties
step "three nodes start"
for id in 1 2 3; do start $id; done
wait_until_in_sync
wait_until chiplog topics --create --if-not-exists --topic numbers --partitions 1
wait_until chiplog metadata-quorum describe --status
controller=$(awk '/^LeaderId:/ { print $2 }' wait.log)

step "$RECORDS records for two groups"
chiplog bench run keyed-compressed --rate $RATE --warmup 0s --set duration= --set producers.records=$RECORDS \
    --set topics.partitions=6 --set producers.per_topic=2 --set producers.linger=500ms \
    --set groups.1.members=2 --set groups.1.check_crcs=true --set groups.2.check_crcs=true \
    --set drain_timeout=${WAIT_SECONDS}s --quiet --json report.json > load.log 2>&1 &
load=$!
wait_until has_records
kill -0 $load || fail "the load has ended before the kill"
crash "$controller"
wait_until leads_nothing "$controller"
step "node $controller starts again"
start "$controller"
wait $load || fail "the load has failed"
grep -q "the connection to broker $controller" report.json || fail "the load has not noticed the kill"
accounting=$(tr -d ' \n"' < report.json | grep -o 'accounting:{[^}]*' | head -n 1)
echo "${accounting#*{}"
case $accounting in
    *sent:$RECORDS,acknowledged:$RECORDS,*,consumed:$((2 * RECORDS)),unread:0,lost:0,duplicated:0,*) ;;
    *) fail "not every record was read once by each group" ;;
esac
step "all replicas get in sync"
wait_until_in_sync
for id in 1 2 3; do require_io_uring $id; done

step "$RECORDS records that are read after a restart of all nodes"
seq $RECORDS > sent.txt
chiplog console-producer --topic numbers --request-required-acks all < sent.txt 2> producer.log ||
    fail "the producer has failed"
for id in 1 2 3; do crash $id; done
for id in 1 2 3; do start $id; done
wait_until_in_sync
chiplog console-consumer --topic numbers --partition 0 --offset earliest --max-messages $RECORDS \
    --timeout-ms ${WAIT_SECONDS}000 > read.txt 2> consumer.log || fail "the consumer has failed"
cmp sent.txt read.txt || fail "other records were read than were acknowledged"

step "a clean shutdown"
kill $(cat ./*.pid)
for id in 1 2 3; do wait "$(cat $id.pid)" || fail "node $id has ended with exit code $?"; done
chiplog segments verify data1 data2 data3 || fail "the logs are damaged"
