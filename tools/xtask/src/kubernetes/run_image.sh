# Runs a standalone node with each seccomp profile: without root or capabilities, and with a read-only root file system.
# $PODMAN is the command, $OPTIONS are further options of `run`, and $SECCOMP is chiplog's profile. $CHECK runs in the
# container after the load.

inside() { $PODMAN exec node bash -euo pipefail -c "$1"; }

for case in "default 1000:0 epoll" "chiplog 12345:12345 io_uring"; do
    read -r profile user io <<<"$case"
    seccomp=()
    if [[ $profile == chiplog ]]; then seccomp=(--security-opt "seccomp=$SECCOMP"); fi
    $PODMAN run --detach --replace --name node --network none --user "$user" --cap-drop all --security-opt no-new-privileges \
        --read-only --read-only-tmpfs=false --ulimit host "${seccomp[@]}" $OPTIONS localhost/chiplog:test >/dev/null
    trap '$PODMAN logs node' EXIT
    inside 'chiplog health ready --wait 300 >/dev/null
        grep -q "^Seccomp:.2" /proc/1/status
        grep -q "^CapEff:.0*$" /proc/1/status
        test ! -w /tmp
        seq 10000 | kafka-console-producer --bootstrap-server localhost:9092 --topic numbers
        # More than the memory that the container may have.
        kafka-console-producer --bootstrap-server localhost:9092 --topic large --batch-size 500000 --max-memory-bytes 8000000 \
            --request-timeout-ms 60000 < <(yes "$(printf %0100000d 0)" | head -n 1500)'
    inside "$CHECK"
    $PODMAN stop --time 300 node >/dev/null
    test "$($PODMAN inspect --format '{{.State.ExitCode}}' node)" = 0
    $PODMAN start node >/dev/null
    inside 'chiplog health ready --wait 300 >/dev/null
        kafka-console-consumer --bootstrap-server localhost:9092 --topic numbers --group readers --from-beginning \
            --max-messages 10000 --timeout-ms 120000 | cmp - <(seq 10000)'
    $PODMAN logs node >node.log 2>&1
    grep -q "io=$io" node.log
    trap - EXIT
    $PODMAN rm --force --volumes node >/dev/null
    echo "with the $profile profile, as user $user: io=$io, and all records are read after a restart"
done
