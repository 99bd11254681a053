/**
 * Maps every CLI flag to the test that covers it. Each row has the test file, the test title or a
 * prefix of it, and the flags. Add new flags here, and new settings to `setting-coverage.ts`.
 */
import { byName, type CoveringTest } from "./covering-test.ts";

export const FLAGS: Readonly<Record<string, CoveringTest>> = byName([
  ["test/end-to-end/cli-auth", "auth: client commands take a token from --token-file or GRAMME_TOKEN", ["put --token-file", "cas --token-file", "top --token-file", "get --token-file", "delete --token-file", "batch --token-file", "status --token-file", "ring --token-file", "hints list|deliver|drop --token-file", "cas-recovery status|force --token-file", "layout show|plan|apply|revert|pause|resume --token-file", "repair --token-file", "backup --token-file", "restore --token-file", "bench --token-file", "scan --token-file", "locate --token-file"]],
  [
    "test/end-to-end/cli-tls",
    "tls: start and the client commands use --tls-ca, --tls-cert and --tls-key",
    [
      "start --tls-ca --tls-cert --tls-key --tls-clients --tls-optional",
      "put --tls-ca --tls-cert --tls-key",
      "cas --tls-ca --tls-cert --tls-key",
      "top --tls-ca --tls-cert --tls-key",
      "get --tls-ca --tls-cert --tls-key",
      "delete --tls-ca --tls-cert --tls-key",
      "batch --tls-ca --tls-cert --tls-key",
      "status --tls-ca --tls-cert --tls-key",
      "ring --tls-ca --tls-cert --tls-key",
      "hints list|deliver|drop --tls-ca --tls-cert --tls-key",
      "cas-recovery status|force --tls-ca --tls-cert --tls-key",
      "layout show|plan|apply|revert|pause|resume --tls-ca --tls-cert --tls-key",
      "repair --tls-ca --tls-cert --tls-key",
      "backup --tls-ca --tls-cert --tls-key",
      "restore --tls-ca --tls-cert --tls-key",
      "bench --tls-ca --tls-cert --tls-key",
      "scan --tls-ca --tls-cert --tls-key",
      "locate --tls-ca --tls-cert --tls-key",
    ],
  ],
  [
    "test/end-to-end/durable-directory",
    "durable: a mismatched node, cluster, layout or engine is rejected without changes",
    ["start --cluster --partitions --placement --id", "dev --cluster --partitions --placement"],
  ],
  [
    "test/end-to-end/cli-start",
    "cli: a context signed with one secret is rejected under another",
    ["start --secret-file", "dev --secret-file"],
  ],
  [
    "test/end-to-end/cli-start",
    "cli: --peers accepts a zone and weight for each member",
    ["start --replicas --zone --weight", "dev --replicas"],
  ],
  [
    "test/end-to-end/cli-start",
    "cli: a node becomes ready once every key has a quorum",
    ["start --virtual-nodes", "dev --virtual-nodes"],
  ],
  [
    "test/end-to-end/cli-faults",
    "cli: requests succeed with one node down, and exit with 3 and the counts with two down",
    ["start --r --w", "dev --r --w"],
  ],
  [
    "test/end-to-end/durable-kills",
    ": no data is lost in ",
    ["start --engine --sync", "dev --engine --sync"],
  ],
  [
    "test/end-to-end/durable-loss",
    "durable: a node that lost its directory rejoins and recovers its data",
    ["start --restored", "dev --restored"],
  ],
  [
    "test/end-to-end/durable-restored-disk",
    "restored disk: --trust-restored-data keeps all rows, including deleted ones",
    ["start --trust-restored-data", "dev --trust-restored-data"],
  ],
  [
    "test/end-to-end/durable-restored-disk",
    "restored disk: a node that reaches too few members waits, reports why, and can be stopped",
    ["start --discard-restored-data", "dev --discard-restored-data"],
  ],
  [
    "test/end-to-end/cli-start",
    "cli: settings passed with --set take effect",
    ["start --set", "dev --set"],
  ],
  [
    "test/end-to-end/cli-config",
    "cli: a node applies its --config file, and flags and variables override it",
    ["start --config", "config check|print|explain --json"],
  ],
  [
    "test/end-to-end/cli-faults",
    "cli: a port in use is reported, and no node is left running",
    ["dev --nodes --base-port"],
  ],
  [
    "test/end-to-end/durable-directory",
    "durable: dev keeps its data across a stop and a kill",
    ["dev --data-dir"],
  ],
  [
    "test/end-to-end/durable-directory",
    "durable: dev --memory keeps no data and creates no directory",
    ["dev --memory"],
  ],
  [
    "test/acceptance/settings",
    "settings: a node keeps its identity across restarts, advertises its address and resolves",
    ["start --listen --advertise --seeds --peers --data-dir"],
  ],
  [
    "test/end-to-end/cluster-members",
    "members: initial and --join members restart with their original flags",
    ["start --join --auto-join"],
  ],
  [
    "test/end-to-end/cluster-bootstrap",
    "bootstrap: three identically configured nodes form a cluster, and a fourth joins it",
    ["start --bootstrap-expect"],
  ],
  [
    "test/end-to-end/cli-overlay",
    "cli: a cluster member publishes its address to an overlay",
    ["start --overlay"],
  ],
  [
    "test/end-to-end/cli-layout",
    "layout: plan shows the effect of each flag",
    [
      "layout plan|apply --add --remove --replace --weight --zone",
      "layout plan|apply --replicas --placement --virtual-nodes",
    ],
  ],
  [
    "test/end-to-end/cluster-members",
    "members: a change can be reverted, and invalid changes are rejected with a reason",
    ["layout apply --epoch", "layout plan|apply --force"],
  ],
  [
    "test/end-to-end/cli-layout",
    "layout: a change continues after --no-wait, and applying it again waits for it",
    ["layout apply|revert|resume --no-wait", "layout show|plan|apply|revert|pause|resume --json"],
  ],
  [
    "test/end-to-end/cli",
    "cli: any node serves a put, at the requested consistency level",
    ["put --node", "get --node", "delete --node", "batch --node"],
  ],
  [
    "test/acceptance/flags",
    "flags: --timeout limits the wait for an unresponsive node in every command",
    [
      "put --timeout",
      "get --timeout",
      "delete --timeout",
      "batch --timeout",
      "status --timeout --node",
      "scan --node",
      "locate --node",
      "ring --timeout --node",
      "hints list|deliver|drop --timeout --node",
      "cas-recovery status|force --timeout --node",
      "layout show|plan|apply|revert|pause|resume --timeout --node",
      "repair --timeout --node",
      "backup --timeout --node",
      "restore --timeout --node",
      "bench --timeout --node",
    ],
  ],
  ["test/end-to-end/cli", "cli: put --json prints the context and receipt", ["put --json"]],
  ["test/end-to-end/cli", "cli: a put with --ttl expires", ["put --ttl"]],
  [
    "test/acceptance/flags",
    "flags: request flags take effect with one of three replicas left",
    [
      "put --bucket --mode --consistency --w --pw --session",
      "get --bucket --mode --consistency --r --pr --session",
      "delete --bucket --consistency --r --w --pr --pw --session --context",
      "batch --bucket --mode --consistency --w --pw --session",
    ],
  ],
  [
    "test/end-to-end/cli",
    "cli: get --json prints the same fields for present and missing keys",
    ["get --json"],
  ],
  ["test/end-to-end/cli", "cli: delete --json reports whether the key existed", ["delete --json"]],
  [
    "test/end-to-end/cli",
    "cli: batch stores pairs from arguments and from stdin",
    ["batch --json"],
  ],
  [
    "test/end-to-end/cli",
    "cli: two puts with the same context create siblings, and a later put resolves them",
    ["put --context"],
  ],
  ["test/end-to-end/cli", "cli: a value from stdin may be any bytes", ["get --raw"]],
  ["test/end-to-end/cli", "cli: status lists every node", ["status --json"]],
  [
    "test/end-to-end/cli-repair",
    "repair: a node that lost its disk has all keys when the command returns",
    ["status --partitions", "repair --partition --replica --json"],
  ],
  [
    "test/end-to-end/cli",
    "cli: ring shows partition ownership and the position of a key",
    ["ring --json --key"],
  ],
  [
    "test/end-to-end/cli-hints",
    "hints: drop requires a known target and --yes, and discards that target's hints",
    ["hints drop --target --yes"],
  ],
  [
    "test/end-to-end/cli-hints",
    "hints: deliver skips the delivery delay and reports unreachable targets",
    ["hints list|deliver|drop --json", "hints deliver --target"],
  ],
  [
    "test/end-to-end/cli-cas-recovery",
    "cas-recovery: force requires --yes and keeps the surviving values",
    ["cas-recovery force --yes", "cas-recovery status|force --json"],
  ],
  [
    "test/end-to-end/cli-repair",
    "repair: continues after the command is interrupted",
    ["repair --wait --no-wait"],
  ],
  [
    "test/end-to-end/cli-inspect",
    "inspect: reports every field for an intact store",
    ["inspect --check --keys --limit"],
  ],
  [
    "test/end-to-end/cli-inspect",
    "inspect: --accept-losses requires --yes and leaves a healthy store",
    ["inspect --accept-losses --yes --json"],
  ],
  [
    "test/end-to-end/cli-backup",
    "backup: restores into one and five nodes with different partition counts",
    ["backup --replicas"],
  ],
  [
    "test/end-to-end/cli-backup",
    "backup: a partition without a live replica fails the backup, unless --partial is set",
    ["backup --partial"],
  ],
  [
    "test/end-to-end/cli-backup",
    "backup: exit codes for a missing directory, an unreachable cluster and bad arguments",
    ["backup --json", "verify --json", "restore --json"],
  ],
  [
    "test/acceptance/flags",
    "flags: bench flags select the operation, quorums and target",
    ["bench --operation --value-bytes --keys --seconds --warm-up --r --w --local --json"],
  ],
  [
    "test/end-to-end/cli-process",
    "bench: loads every gateway at a fixed rate, and top shows the load",
    [
      "bench --protocol --rate --connections --report",
      "top --node --timeout --json --interval --count",
    ],
  ],
  ["test/end-to-end/cli-process", "log: slow requests", ["start --log --log-slow"]],
  [
    "test/end-to-end/cli-process",
    "stop: notifies systemd, and exits with an error after the shutdown timeout",
    ["start --shutdown-timeout"],
  ],
  [
    "test/end-to-end/cli-process",
    "start: listening on all interfaces without TLS requires --allow-insecure",
    ["start --allow-insecure"],
  ],
  [
    "test/end-to-end/gateway-tokens",
    "gateways: a token's rate limit and channel grants are enforced",
    ["tokens create --rate"],
  ],
  ["test/end-to-end/cli", "cli: bench measures a running cluster", ["bench --in-flight"]],
  [
    "test/end-to-end/cli-scan",
    "scan: flags select the bucket, prefix, limit and output format",
    [
      "scan --bucket --keys --prefix --limit --r --json --mode --timeout",
      "locate --bucket --timeout",
      "dev --http-port",
    ],
  ],
  [
    "test/end-to-end/cli-locate",
    "locate: shows the copy on each replica, and a replica that is down",
    ["locate --json"],
  ],
  [
    "test/end-to-end/cli-tokens",
    "tokens: a secret is printed once and is not stored in the token file",
    ["tokens create --allow --ttl", "tokens list|create|revoke --file --json"],
  ],
  [
    "test/end-to-end/http",
    "http: a public address requires --http-allow-anonymous",
    ["start --http --http-allow-anonymous --shutdown-delay"],
  ],
  [
    "test/end-to-end/grpc",
    "grpc: a public address requires --grpc-allow-anonymous",
    ["start --grpc --grpc-allow-anonymous", "dev --grpc-port"],
  ],
  [
    "test/end-to-end/gateway-tokens",
    "gateways: they serve TLS with the node's certificate and accept public addresses",
    ["start --tokens"],
  ],
  [
    "test/end-to-end/cli-redis",
    "cli: a node opens its Redis listeners before it reports ready",
    ["start --redis --redis-cluster --redis-allow-anonymous"],
  ],
  [
    "test/end-to-end/cli-redis",
    "cli: dev serves Redis clients on --redis-port",
    ["dev --redis-port"],
  ],
  [
    "test/end-to-end/cli-sim",
    "cli: sim prints a summary for one seed, with the same trace hash each time",
    ["sim --seed --json"],
  ],
  [
    "test/end-to-end/cli-sim",
    "cli: sim totals do not depend on the number of threads",
    ["sim --seeds --jobs"],
  ],
  [
    "test/acceptance/flags",
    "flags: sim flags set the cluster size and run length",
    ["sim --nodes --virtual-seconds"],
  ],
  [
    "test/end-to-end/cli-sim",
    "cli: sim detects, names and shrinks an injected bug",
    ["sim --inject-bug --shrink"],
  ],
  [
    "test/end-to-end/cli-sim",
    "cli: sim --list-bugs lists each bug with its checker",
    ["sim --list-bugs"],
  ],
  [
    "test/end-to-end/cli-sim",
    "cli: sim detects a nondeterministic run",
    ["sim --check-determinism"],
  ],
  [
    "test/end-to-end/cli-sim",
    "cli: sim --full reports injected faults, and every run has enough of them",
    ["sim --full"],
  ],
  [
    "test/end-to-end/cli-sim",
    "cli: sim --elastic transfers partitions between members",
    ["sim --elastic"],
  ],
  ["test/end-to-end/cas", "cas: the simulator checks registers", ["sim --cas"]],
  [
    "test/end-to-end/cli-certs",
    "certs: flags set the names and validity of a certificate",
    [
      "certs init --cluster --days",
      "certs node --id --host",
      "certs client --name",
      "certs node|client --days --replace",
      "certs show --json",
    ],
  ],
  [
    "test/end-to-end/cli-overlay",
    "overlay: flags of the key commands take effect",
    [
      "overlay put|get|delete|status --name --node --timeout --json",
      "overlay put|get|delete --bucket",
      "overlay put|delete --context --w",
      "overlay put --mode",
      "overlay get --r --raw",
    ],
  ],
  [
    "test/end-to-end/cli-overlay",
    "overlay: flags of start take effect",
    [
      "overlay start --name --listen --allow-insecure --advertise --seeds",
      "overlay start --data-dir --replicas --ttl",
      "overlay start --grpc --grpc-allow-anonymous --tokens",
    ],
  ],
  [
    "test/end-to-end/cas",
    "cas: the CLI supports conditional puts and deletes",
    ["put --if-version --if-absent", "delete --if-version --mode"],
  ],
  [
    "test/end-to-end/cas",
    "cas: one of several concurrent compares by value wins",
    ["cas --expect --bucket --node --timeout --json"],
  ],
  [
    "test/end-to-end/cli-sim",
    "cli: sim --trace prints only the lines about the named node",
    ["sim --trace"],
  ],
]);
