#!/usr/bin/env bash
# The fixes that `faultline assess` has tried in its simulation. Read this file before you run it.
# It has only the changes that are safe on their own. The report has the others.
#
# BOOTSTRAP_SERVER  the address of a broker
# COMMAND_CONFIG    the properties of an administrator, if the cluster needs them
# KAFKA_BIN         the folder with Kafka's tools, unless they are on the path
# THROTTLE          the bytes per second for moving replicas, 50000000 unless it is set
set -euo pipefail
plan="$(dirname "$0")/reassignment.json"
topics=(
    #TOPICS
)

tool() {
    "${KAFKA_BIN:+$KAFKA_BIN/}$1" --bootstrap-server "$BOOTSTRAP_SERVER" \
        ${COMMAND_CONFIG:+--command-config "$COMMAND_CONFIG"} "${@:2}"
}

alter() {
    tool kafka-configs.sh --alter --entity-type topics --entity-name "$1" --add-config "$2"
}

# Strimzi's Topic Operator reverts what kafka-configs.sh changes in the topic of a KafkaTopic.
edit() {
    echo "The KafkaTopic $1 must have $2. Edit it, wait until Kafka shows the change, and press Enter." >&2
    read -r
}

reassign() {
    tool kafka-reassign-partitions.sh --reassignment-json-file "$plan" --execute --throttle "${THROTTLE:-50000000}"
    # The first verification after the last move also removes the throttle.
    while progress=$(tool kafka-reassign-partitions.sh --reassignment-json-file "$plan" --verify || exit) || exit; do
        grep -q 'still in progress' <<<"$progress" || break
        sleep 5
    done
    if grep 'rather than' <<<"$progress" >&2; then
        echo "These moves were cancelled, so no further setting is changed." >&2
        exit 1
    fi
}

# The cluster may have changed since it was assessed.
healthy() {
    behind=$(tool kafka-topics.sh --describe --under-replicated-partitions)
    if grep -F -f <(printf 'Topic: %s\t\n' "${topics[@]}") <<<"$behind" >&2; then
        echo "Nothing was changed. Bring these replicas back into the ISR first." >&2
        exit 1
    fi
}

healthy

# 1. Settings that are safe with the present replicas.
#FIRST

# 2. More replicas, and replicas in other zones.
#MOVE

# 3. Settings that need the new replicas.
#LAST
