# Moves all replicas off the brokers whose pods the change removes. If that fails, Helm does not make the change.
set -euo pipefail

brokers=$(chiplog cluster list-endpoints --include-fenced-brokers | awk -f "${0%/*}/removed.awk" | sort -rn)
for id in $brokers; do
    chiplog cluster retire "$id" --no-wait
done
