# Starts a node. server.properties refers to the variables that differ between the pods.
set -eu
export ID=${POD##*-}

export ROLES=broker CONTROLLER_LISTENER= CONTROLLER_ADDRESS=
if ((ID < 3)); then
    ROLES=broker,controller CONTROLLER_LISTENER=,CONTROLLER://:9093 CONTROLLER_ADDRESS=,CONTROLLER://$POD.$DOMAIN:9093
fi
if [[ -v EXTERNAL_HOST ]]; then
    export EXTERNAL_ADDRESS=${EXTERNAL_HOST//'{id}'/$ID}:$((EXTERNAL_PORT + ID * EXTERNAL_PORT_STEP))
fi
if [[ -v ZONE && -z $ZONE ]]; then
    echo "The pod has no label topology.kubernetes.io/zone. With racks=true its machine needs that label, and Kubernetes 1.35 copies it." >&2
    exit 2
fi
if [[ -v NODE_PASSWORD && ! $NODE_PASSWORD =~ ^[A-Za-z0-9+/=_-]+$ ]]; then
    echo "The password of chiplog-node may have only letters, digits and + / = _ -, and no line break." >&2
    exit 2
fi

# A voter with a new volume votes only for the most complete log, so one lost volume is replaced without a loss.
CHIPLOG_FORMAT_NEW_VOLUME=true exec chiplog container
