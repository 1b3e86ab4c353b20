//! Help texts of the top level and of the commands that `lib.rs` defines.

pub(super) const ABOUT_EXAMPLES: &str = "\
Without a command, `tollgate` starts a demo API on loopback and prints requests
to try and a dashboard link. The demo keeps nothing after it exits. It picks a
free port if a default port is in use.

The address flags and their variables apply only to the demo. A variable may
omit the port, as in `[::]`. A flag overrides its variable, and an empty
variable counts as unset.

Results go to standard output, diagnostics to standard error. Every failure ends
with a `help:` line that suggests a command.

Examples:
  tollgate                               start the demo
  tollgate init                          write a tollgate.yaml for your API
  tollgate check tollgate.yaml limits/   report all configuration errors
  tollgate serve --config tollgate.yaml  run a node
  tollgate status                        show the state of the running node
  tollgate keys create --client acme     create an API key
  tollgate usage --client acme           show a client's remaining quota
  tollgate canary start orders-2         start a rollout
  tollgate dashboard                     print a link to the dashboard
  tollgate top                           show the clients that are limited now
  tollgate explain --domain d --entry user=alice
        explain a decision without charging a limit";

pub(super) const SERVE_HELP: &str = "\
With `--config`, the file overrides the variables of envoyproxy/ratelimit. The
node reloads the file when it changes, so the file and the files it lists must
be regular files, not pipes. `docs/reference/config.example.yaml` shows every
key.

Without `--config`, the node reads `./tollgate.yaml`, or the variables of
envoyproxy/ratelimit if that file does not exist. It refuses to guess, and
exits, if the file exists and any of the following is true:

  - one of the variables is set, even to an empty value
  - the directory /srv/runtime_data/current exists
  - the binary was started under the name ratelimit

A binary named `ratelimit` runs `tollgate serve` when it has no arguments.

Without `data_dir`, the node stores its data in `$STATE_DIRECTORY`, else below
`$XDG_STATE_HOME` or `~/.local/state`. It leaves a mark in `$TOLLGATE_MARK_DIR`,
else below the latter two, and refuses to start empty while that mark exists.
With `TOLLGATE_REQUIRE_VOLUME=true`, as in the image, it refuses a directory on
the root file system. `docs/operations/data.md` has the details.

`--recover-from` replaces the node's data, and keeps the old files. A cluster
member bootstraps a new cluster, which the others join with empty directories.
A restart with the same flag does not restore again.
`docs/operations/backup.md` has the steps.

The node creates its admin socket, with mode 0600, at `$TOLLGATE_ADMIN_SOCKET`,
else `$XDG_RUNTIME_DIR/tollgate.sock`, else `/tmp/tollgate-UID/admin.sock`. It
replaces a socket left by a killed process. If a running node holds the socket,
the new node logs `admin_socket_unavailable` and runs without one. If the
directory is not writable, the node uses an abstract socket of the same name;
`TOLLGATE_ADMIN_SOCKET_ABSTRACT=false` disables that.

`RUST_LOG`, such as `debug` or `tollgate_reload=debug`, overrides
`telemetry.log_level`. In a release build, `trace` logs no more than `debug`.

Examples:
  tollgate serve --config tollgate.yaml
  tollgate serve
        use ./tollgate.yaml or the variables of envoyproxy/ratelimit
  tollgate serve --config cluster.yaml --node b
        run as cluster member b
  tollgate serve --config cluster.yaml --node b --recover-from monday.backup
        restore a backup";

pub(super) const EDGE_HELP: &str = "\
The edge sends each request to a node for a decision. It uses the upstream in
`listeners.edge.decision_service`, or else the gRPC listeners of
`cluster.members`.

`--take-over` replaces a running edge without refusing a connection. First, the
new process reads its configuration and receives the listening sockets of the
old one. Second, it finishes starting while the old process still serves. Third,
it accepts connections, and the old process drains and exits with 0.

Nothing changes if the configuration is invalid, or if it has none of the
running edge's addresses in `listeners.edge`. If the new process exits before
the third step, the old one keeps serving. If no edge is running, the new one
starts normally.

Settings that need a restart take effect. New addresses are opened, and removed
addresses close when the old process exits. The old process keeps its
connections for at most `node.drain_timeout`, then closes them, including
WebSockets and streams.

Both processes need the same machine, network namespace, user and admin socket
path. In a systemd unit with `Type=notify`, send SIGUSR2 to the main process,
which then starts its successor. A container stops with its first process, so
replace containers behind a load balancer.

Examples:
  tollgate edge --config tollgate.yaml
  tollgate edge --config tollgate.yaml --take-over  replace the running edge";

pub(super) const AGENT_HELP: &str = "\
The configuration needs the same limits and routes as the nodes, and an `agent`
section:

  agent:
    nodes: [http://tollgate-0:8081, http://tollgate-1:8081]
    token: ${file:agent.token}

Examples:
  tollgate agent --config tollgate.yaml  run beside a service or an Envoy
  tollgate admin token create --name sidecars --role caller --permission agent
        create the agent's token";

pub(super) const CHECK_HELP: &str = "\
The command reports all errors at once, each with its file, line and column, and
exits with 3 if there are any. Warnings do not change the exit code. They cover
settings that are unsafe or have no effect, and what would stop a process on
this machine: its addresses, directories, sockets, access log and tokens file.

A file may be a Tollgate configuration, a rate-limit file or a pipe. A
configuration is checked with the files it lists.
Rate-limit files from one directory are checked together as one set.
For a Kubernetes object, a Helm template or another gateway's configuration, the
error names the format and how to convert it. Source lines are printed without
comments, and with `<redacted>` in place of any value that may be a secret.

`--live` compares a configuration with the data of a running node; `--socket`
and `--endpoint` imply it. The file is not sent. Data that the file would strand
is an error, and data that is already stranded is a warning. So is each change
to the quota, rollover or metering of running windows, such as this month's.

`--env` prints each variable's value, with secrets shown as `(set)`, and its
effect in Tollgate. It also checks the rate-limit files that the variables name.
`-o name` prints the invalid files or, with `--env`, the variables that are set.

Examples:
  tollgate check tollgate.yaml       a configuration and the files it lists
  tollgate check limits/ other.yaml  rate-limit files
  tollgate check tollgate.yaml -o json | jq '.files[].issues[]'
  tollgate check --env               the variables of envoyproxy/ratelimit";

pub(super) const SCHEMA_HELP: &str = "\
Examples:
  tollgate schema > tollgate.schema.json";

pub(super) const OPENAPI_HELP: &str = "\
A node serves the same document at `GET /openapi.yaml`.

Examples:
  tollgate openapi > openapi.yaml";
