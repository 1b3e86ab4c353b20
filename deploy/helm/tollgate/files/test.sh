# The script of `helm test`, for BusyBox. templates/test.yaml sets its variables.

get() { timeout 5 wget -q -O - "$1" 2>&1; }

# Prints what is wrong with a process, if anything. Takes its role, its name, its admin listener's
# URL and the SHA-256 of its file.
check() {
  if ! metrics=$(get "$3/metrics"); then
    echo "$2 serves no metrics: $(echo "${metrics:-timed out}" | tail -n 1)"
    return
  fi
  get "$3/readyz" >/dev/null || echo "$2 is not ready"
  echo "$metrics" | awk -v role="$1" -v name="$2" -v hash="$((0x$(echo "$4" | cut -c 1-12)))" '
    $1 == "tollgate_config_file_hash" && $2 != hash + 0 { is_behind = 1 }
    $1 == "tollgate_config_last_reload_success" && $2 == 0 { has_rejected = 1 }
    /^tollgate_raft_has_leader/ { groups++; leaders += $NF }
    END {
      cause = "its kubelet has not delivered the file"
      if (role == "edge") cause = "it waits for a node that lacks its routes, or " cause
      if (has_rejected) print name " rejected its configuration: `tollgate status` in its pod shows why"
      else if (is_behind) print name " runs another configuration: " cause
      if (role == "cluster" && (!groups || leaders < groups)) print name " knows no leader of some Raft group"
    }'
}

# The short name needs no cluster domain, but other search domains may answer too.
edge_addresses() {
  timeout 10 nslookup "$EDGES" 2>/dev/null | awk -v name="$EDGES.$NAMESPACE.svc." '
    $1 == "Name:" { is_own = index($2, name) == 1 }
    $1 == "Address:" && is_own { print ($2 ~ /:/ ? "[" $2 "]" : $2) }' | sort -u
}

# The checks run in parallel, so that silent pods cannot outlast Helm's timeout.
check_all() {
  for node in $NODES; do
    check "$MODE" "$node" "$NODE_SCHEME://$node:6070" "$NODE_SHA256" &
  done
  if [ -n "$EDGES" ]; then
    addresses=$(edge_addresses)
    [ -n "$addresses" ] || echo "no edge runs: $EDGES has no addresses"
    for address in $addresses; do
      check edge "the edge at $address" "http://$address:6070" "$EDGE_SHA256" &
    done
  fi
  [ -z "$API_URL" ] || get "$API_URL" >/dev/null || echo "$API_URL fails"
  wait
}

set -f
deadline=$(($(date +%s) + WAIT_SECONDS))
while problems=$(check_all | sort) && [ -n "$problems" ]; do
  if [ "$(date +%s)" -ge "$deadline" ]; then
    printf 'After %s s:\n%s\n' "$WAIT_SECONDS" "$problems"
    exit 1
  fi
  sleep 2
done
echo "Every pod is ready, and none reports another configuration."
