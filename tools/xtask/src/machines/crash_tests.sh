# Runs the test programs that are its arguments, with io_uring and with their files on ext4.
# Of the engine's tests it takes those of crashes and failing calls, and those of direct writes and reserved blocks.
# Those of tests::power_loss would take as long as all of these, which have losses of power too.
uname -srvm
export CHIPLOG_IO=io_uring
# The ring's tests use the directory in which they were built.
mkdir -p "$RING_DIRECTORY"
echo '[package]' > "$RING_DIRECTORY/Cargo.toml"
failed=
for program; do
    case $program in
        "$HOME"/engine*) names="tests::crash:: tests::faults:: tests::journal::random::
            tests::journal::direct:: tests::space_ahead:: tests::zeroes_ahead::" ;;
        *) names= ;;
    esac
    echo "--- ${program##*/}"
    "$program" --color=never $names || failed="$failed ${program##*/}"
done
[ -z "$failed" ] || { echo "failed:$failed"; exit 1; }
