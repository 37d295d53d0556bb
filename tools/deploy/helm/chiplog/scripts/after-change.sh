# Stores the users, unregisters the brokers whose pods are removed, and lets those that have returned take replicas.
set -euo pipefail
shopt -s nullglob

# The pods of a new cluster may be scheduled much later.
until endpoints=$(chiplog cluster list-endpoints --include-fenced-brokers); do sleep 5; done

for file in /etc/chiplog/users/*; do
    user=${file##*/} password=$(<"$file")
    if [[ $user != chiplog-node ]]; then
        printf 'SCRAM-SHA-512=password=%s\n' "${password//\\/\\\\}" | chiplog configs --alter --user "$user" --add-config-file /dev/stdin
    fi
done

for id in $(awk -f "${0%/*}/removed.awk" <<<"$endpoints"); do
    chiplog cluster retire "$id"
done

# The cordon of `retire` stays with the id, and only a running broker can lift it.
for ((id = 3; id < REPLICAS; id++)); do
    until settings=$(chiplog configs --describe --broker "$id"); do sleep 5; done
    if [[ $settings == *' cordoned.log.dirs=* '* ]]; then
        chiplog configs --alter --broker "$id" --delete-config cordoned.log.dirs
    fi
done
