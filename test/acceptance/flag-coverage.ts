/**
 * For every flag, the test that shows its effect: its file, its name or the beginning of it, and
 * what it shows. What is added needs a line here; settings have theirs in `settings-shown.ts`.
 */
import { byName, type CoveringTest } from "./covering-test.ts";

export const FLAGS: Readonly<Record<string, CoveringTest>> = byName([
  [
    "test/end-to-end/cli-tls",
    "tls: start, and verbs that talk to a cluster, go by --tls-ca, --tls-cert and --tls-key",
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
    "durable: another node, cluster, layout or engine is refused by name, and changes nothing",
    ["start --cluster --partitions --placement --id", "dev --cluster --partitions --placement"],
  ],
  [
    "test/end-to-end/cli-start",
    "cli: contexts of one secret are refused under another",
    ["start --secret-file", "dev --secret-file"],
  ],
  [
    "test/end-to-end/cli-start",
    "cli: a member's zone and weight may stand in the list of peers",
    ["start --replicas --zone --weight", "dev --replicas"],
  ],
  [
    "test/end-to-end/cli-start",
    "cli: a node is ready when any key has its quorum, not before",
    ["start --virtual-nodes", "dev --virtual-nodes"],
  ],
  [
    "test/end-to-end/cli-faults",
    "cli: one node down is no error",
    ["start --r --w", "dev --r --w"],
  ],
  [
    "test/end-to-end/durable-kills",
    "nodes killed in",
    ["start --engine --sync", "dev --engine --sync"],
  ],
  [
    "test/end-to-end/durable-loss",
    "durable: a node that lost its directory comes back by itself, and is filled again",
    ["start --restored", "dev --restored"],
  ],
  [
    "test/end-to-end/durable-restored-disk",
    "put back: an old copy whose rows are to count keeps them, deleted or not",
    ["start --trust-restored-data", "dev --trust-restored-data"],
  ],
  [
    "test/end-to-end/durable-restored-disk",
    "put back: a node that finds too few others waits, says why, and stops when it is told to",
    ["start --discard-restored-data", "dev --discard-restored-data"],
  ],
  [
    "test/end-to-end/cli-start",
    "cli: r, w and the other settings of a node have an effect",
    ["start --set", "dev --set"],
  ],
  [
    "test/end-to-end/cli-config",
    "cli: a node does what its --config says, and what is said beside it wins",
    ["start --config", "config check|print|explain --json"],
  ],
  [
    "test/end-to-end/cli-faults",
    "cli: a port in use is named, and nothing is left running",
    ["dev --nodes --base-port"],
  ],
  [
    "test/end-to-end/durable-directory",
    "durable: dev keeps its rows over a stop, and over a kill",
    ["dev --data-dir"],
  ],
  [
    "test/end-to-end/durable-directory",
    "durable: dev --memory keeps nothing, and makes nothing",
    ["dev --memory"],
  ],
  [
    "test/acceptance/settings",
    "acceptance 11: a node is the same after a restart",
    ["start --listen --advertise --seeds --peers --data-dir"],
  ],
  [
    "test/end-to-end/cluster-members",
    "members: who came with --join, and who was there, is started again with the same flags",
    ["start --join --auto-join"],
  ],
  [
    "test/end-to-end/cluster-bootstrap",
    "founding: three that are started alike become one cluster, and a fourth joins it",
    ["start --bootstrap-expect"],
  ],
  [
    "test/end-to-end/cli-overlay",
    "cli: a member tells an overlay where it is",
    ["start --overlay"],
  ],
  [
    "test/end-to-end/cli-layout",
    "layout: flags say what shall be different, and a plan what that means",
    [
      "layout plan|apply --add --remove --replace --weight --zone",
      "layout plan|apply --replicas --placement --virtual-nodes",
    ],
  ],
  [
    "test/end-to-end/cluster-members",
    "members: a change is turned back, and what cannot be is refused by name",
    ["layout apply --epoch", "layout plan|apply --force"],
  ],
  [
    "test/end-to-end/cli-layout",
    "layout: who stops watching leaves it going on, and who applies it again watches",
    ["layout apply|revert|resume --no-wait", "layout show|plan|apply|revert|pause|resume --json"],
  ],
  [
    "test/end-to-end/cli",
    "cli: a put is served through any node, and consistency is what was asked for",
    ["put --node", "get --node", "delete --node", "batch --node"],
  ],
  [
    "test/acceptance/flags",
    "acceptance 13: --timeout bounds the waiting for who is silent, whatever the verb",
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
  ["test/end-to-end/cli", "cli: what a put tells in JSON", ["put --json"]],
  ["test/end-to-end/cli", "cli: a put with --ttl is gone when its time is over", ["put --ttl"]],
  [
    "test/acceptance/flags",
    "acceptance 13: flags of requests do what they say, with one of three owners left",
    [
      "put --bucket --mode --consistency --w --pw --session",
      "get --bucket --mode --consistency --r --pr --session",
      "delete --bucket --consistency --r --w --pr --pw --session --context",
      "batch --bucket --mode --consistency --w --pw --session",
    ],
  ],
  ["test/end-to-end/cli", "cli: what a get tells in JSON, found and not", ["get --json"]],
  [
    "test/end-to-end/cli",
    "cli: a delete in JSON says whether anything was there",
    ["delete --json"],
  ],
  ["test/end-to-end/cli", "cli: batch stores pairs, from words and from lines", ["batch --json"]],
  [
    "test/end-to-end/cli",
    "cli: two puts with one context are siblings, and a put with theirs ends them",
    ["put --context"],
  ],
  ["test/end-to-end/cli", "cli: a value from stdin may be any bytes", ["get --raw"]],
  ["test/end-to-end/cli", "cli: status tells of every node", ["status --json"]],
  [
    "test/end-to-end/cli-repair",
    "repair: a node whose disk was lost holds everything again when it ends",
    ["status --partitions", "repair --partition --replica --json"],
  ],
  [
    "test/end-to-end/cli",
    "cli: ring tells who owns what, and where a key belongs",
    ["ring --json --key"],
  ],
  [
    "test/end-to-end/cli-hints",
    "hints: drop needs a name and a yes, and forgets what is kept for that node",
    ["hints drop --target --yes"],
  ],
  [
    "test/end-to-end/cli-hints",
    "hints: deliver spares the patience, and says what it waits for",
    ["hints list|deliver|drop --json", "hints deliver --target"],
  ],
  [
    "test/end-to-end/cli-cas-recovery",
    "cas-recovery: force requires --yes and keeps the surviving values",
    ["cas-recovery force --yes", "cas-recovery status|force --json"],
  ],
  ["test/end-to-end/cli-repair", "repair: who stops watching", ["repair --wait --no-wait"]],
  [
    "test/end-to-end/cli-inspect",
    "inspect: a whole store, with all fields",
    ["inspect --check --keys --limit"],
  ],
  [
    "test/end-to-end/cli-inspect",
    "inspect: losses are accepted with --yes alone, and then what is left is good",
    ["inspect --accept-losses --yes --json"],
  ],
  [
    "test/end-to-end/cli-backup",
    "backup: into clusters of one and of five nodes, with other partitions",
    ["backup --replicas"],
  ],
  [
    "test/end-to-end/cli-backup",
    "backup: a partition without an owner fails it, or is listed as missing",
    ["backup --partial"],
  ],
  [
    "test/end-to-end/cli-backup",
    "backup: usage: directories that are none, and nobody to ask",
    ["backup --json", "verify --json", "restore --json"],
  ],
  [
    "test/acceptance/flags",
    "acceptance 13: flags of bench choose what is done, how, and to whom",
    ["bench --operation --value-bytes --keys --seconds --warm-up --r --w --local --json"],
  ],
  [
    "test/end-to-end/cli-process",
    "bench: every door is loaded at a rate",
    [
      "bench --protocol --rate --connections --report",
      "top --node --timeout --json --interval --count",
    ],
  ],
  ["test/end-to-end/cli-process", "log: slow requests", ["start --log --log-slow"]],
  ["test/end-to-end/cli-process", "stop: systemd is told", ["start --shutdown-timeout"]],
  ["test/end-to-end/cli-process", "start: other machines are let in", ["start --allow-insecure"]],
  ["test/end-to-end/gateway-tokens", "doors: a token has its rate", ["tokens create --rate"]],
  ["test/end-to-end/cli", "cli: bench loads a cluster that runs", ["bench --in-flight"]],
  [
    "test/end-to-end/cli-scan",
    "scan: its flags choose whose keys, which, how many and how they are told",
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
    "tokens: one is shown once, and kept as what proves it",
    ["tokens create --allow --ttl", "tokens list|create|revoke --file --json"],
  ],
  [
    "test/end-to-end/http",
    "http: an address that others can reach is refused, unless that is meant",
    ["start --http --http-allow-anonymous --shutdown-delay"],
  ],
  [
    "test/end-to-end/grpc",
    "grpc: it is open to this machine alone, unless somebody says otherwise",
    ["start --grpc --grpc-allow-anonymous", "dev --grpc-port"],
  ],
  ["test/end-to-end/gateway-tokens", "doors: with the node's certificate", ["start --tokens"]],
  [
    "test/end-to-end/cli-redis",
    "cli: a node serves Redis clients where it is told to, before it is ready",
    ["start --redis --redis-cluster --redis-allow-anonymous"],
  ],
  [
    "test/end-to-end/cli-redis",
    "cli: dev serves Redis clients at the ports that it is given",
    ["dev --redis-port"],
  ],
  [
    "test/end-to-end/cli-sim",
    "cli: one seed is one run, told in numbers, and the same each time",
    ["sim --seed --json"],
  ],
  [
    "test/end-to-end/cli-sim",
    "cli: many seeds add up, in threads, whatever their order",
    ["sim --seeds --jobs"],
  ],
  [
    "test/acceptance/flags",
    "acceptance 13: flags of sim choose how large and how long a run is",
    ["sim --nodes --virtual-seconds"],
  ],
  [
    "test/end-to-end/cli-sim",
    "cli: a planted bug is a broken promise, found, named and made small",
    ["sim --inject-bug --shrink"],
  ],
  [
    "test/end-to-end/cli-sim",
    "cli: the bugs that can be planted are listed, with who finds them",
    ["sim --list-bugs"],
  ],
  [
    "test/end-to-end/cli-sim",
    "cli: a run that is not the same twice is found",
    ["sim --check-determinism"],
  ],
  [
    "test/end-to-end/cli-sim",
    "cli: full runs say how much hit them, and none is quieter than it should be",
    ["sim --full"],
  ],
  ["test/end-to-end/cli-sim", "cli: members come and go in elastic runs", ["sim --elastic"]],
  ["test/end-to-end/cas", "cas: the simulator judges registers", ["sim --cas"]],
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
    "cas: from the command line",
    ["put --if-version --if-absent", "delete --if-version --mode"],
  ],
  [
    "test/end-to-end/cas",
    "cas: by value, one of several wins",
    ["cas --expect --bucket --node --timeout --json"],
  ],
  [
    "test/end-to-end/cli-sim",
    "cli: a trace tells the run in lines, those about a node if one is named",
    ["sim --trace"],
  ],
]);
