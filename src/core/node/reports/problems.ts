/** The problems that a cluster can have, with the alert and the next step for each. */

/**
 *     critical   requests fail, so the cluster is unavailable
 *     warning    requests succeed, but the cluster is degraded
 *     notice     the cluster is healthy, but the problem must not last
 */
const PROBLEM_LEVELS = ["critical", "warning", "notice"] as const;
export type ProblemLevel = (typeof PROBLEM_LEVELS)[number];

export type ProblemCode =
  | "quorum-lost"
  | "writes-blocked"
  | "writes-stalled"
  | "votes-lost"
  | "logs-lost"
  | "keys-damaged"
  | "keys-held"
  | "requests-failing"
  | "fallbacks-needed"
  | "region-down"
  | "node-down"
  | "link-down"
  | "feeds-waiting"
  | "backups-waiting"
  | "backup-stopped"
  | "disk-stalled"
  | "disk-full"
  | "memory-full"
  | "refill-blocked"
  | "refilling"
  | "restore-check"
  | "logs-recovering"
  | "rows-damaged"
  | "clock-wrong"
  | "node-slow"
  | "disk-slow"
  | "write-stall"
  | "certificate-expired"
  | "hints-waiting"
  | "cpu-low"
  | "overloaded"
  | "node-starting"
  | "join-missing"
  | "group-large"
  | "sharding-unfinished"
  | "memory-low"
  | "start-slow"
  | "certificate-expiring"
  | "consumer-lagging"
  | "tombstones-waiting";

export interface Problem {
  /** Stays the same from the start of the problem to its end. */
  readonly id: string;
  readonly code: ProblemCode;
  readonly level: ProblemLevel;
  /** One sentence. It never contains a key. */
  readonly message: string;
  /** The nodes that have the problem, or that cause it. */
  readonly nodes: readonly string[];
  /** The affected share of the keys, from 0 to 1. It is 0 for a problem of single keys. */
  readonly share: number;
  readonly nextStep: string;
  /** For a node that is down: when the cluster replaces it, or why it does not. */
  readonly replacement?: string;
  /** The Prometheus alert that fires if the problem lasts. Its runbook entry has this heading. */
  readonly alert: string;
}

type ProblemKind = Pick<Problem, "level" | "alert" | "nextStep">;

function kind(level: ProblemLevel, alert: string, nextStep: string): ProblemKind {
  return { level, alert: `Gramme${alert}`, nextStep };
}

const MORE_MEMORY =
  "Raise --max-memory, add nodes, or delete keys. On the log engine, you can also run " +
  "gramme convert --engine rocksdb.";

/** Adding nodes is the usual advice for a full node, but a group does not spread over them. */
export function shardingAdvice(group: string): string {
  return `Run gramme group shard ${group} --dry-run, which says how many nodes to add for that.`;
}

/** In the order in which problems are listed. */
export const PROBLEM_KINDS: Readonly<Record<ProblemCode, ProblemKind>> = {
  "quorum-lost": kind("critical", "QuorumLost", "Start or reconnect the missing replicas."),
  "writes-blocked": kind(
    "critical",
    "WritesBlocked",
    "Give the full nodes more space, or delete keys, which frees no disk space on lmdb. Reads " +
      "and deletes still work.",
  ),
  "writes-stalled": kind(
    "critical",
    "WritesStalled",
    "Check those disks and their I/O limits, and stop no node whose disk works.",
  ),
  "votes-lost": kind(
    "critical",
    "VotesLost",
    "Start or reconnect all replicas, because a node needs them all to recover its logs.",
  ),
  "logs-lost": kind(
    "critical",
    "LogsLost",
    "Bring back the lost disks, or accept the loss with gramme commit-log-recovery force.",
  ),
  "keys-damaged": kind(
    "critical",
    "KeysDamaged",
    "Run gramme repair. If no copy is readable, add --discard-damaged, and write the keys again.",
  ),
  "keys-held": kind(
    "critical",
    "KeysHeld",
    "Start or reconnect the replicas of that partition, or solve the other problems. The " +
      "transactions then finish by themselves.",
  ),
  "requests-failing": kind(
    "critical",
    "MostRequestsFailing",
    "Look at the errors that clients get, at the other problems, and at the logs of those nodes.",
  ),
  "fallbacks-needed": kind("warning", "PeerUnreachable", "Start or reconnect those nodes."),
  "region-down": kind("warning", "PeerUnreachable", "Start the region, or repair its network."),
  "node-down": kind("warning", "PeerUnreachable", "Start the node, or check its machine."),
  "link-down": kind("warning", "PeerUnreachable", "Check the network, DNS and the certificates."),
  "feeds-waiting": kind("warning", "PeerUnreachable", "Start or reconnect those nodes."),
  "backups-waiting": kind("warning", "PeerUnreachable", "Start or reconnect those nodes."),
  "backup-stopped": kind(
    "warning",
    "BackupTooOld",
    "Start gramme backup --follow, or read its output. If it has ended on purpose, run " +
      "gramme backup --forget, with the same --bucket if it had one.",
  ),
  "disk-stalled": kind(
    "warning",
    "DiskStalled",
    "Check the kernel log, the disk and its I/O limits. If the disk has failed, replace the node.",
  ),
  "disk-full": kind(
    "warning",
    "DiskFull",
    "Enlarge the volume. Unless the engine is lmdb, you can also add nodes or delete keys.",
  ),
  "memory-full": kind("warning", "OutOfMemory", MORE_MEMORY),
  "refill-blocked": kind(
    "warning",
    "RefillBlocked",
    "Start the other replica. If it is up, write its damaged key again.",
  ),
  refilling: kind("warning", "NodeNotReady", "Wait, and stop no other node meanwhile."),
  "restore-check": kind("warning", "NodeNotReady", "Start all other members."),
  "logs-recovering": kind("warning", "LogsRecovering", "See gramme commit-log-recovery status."),
  "rows-damaged": kind("warning", "RowsDamaged", "Run gramme repair, and check the disk."),
  "clock-wrong": kind("warning", "ClockWrong", "Check the time synchronization of the machine."),
  "node-slow": kind("warning", "NodeSlow", "Check its CPU limits, its machine and its network."),
  "disk-slow": kind("warning", "DiskSlow", "Check the disk and its I/O limits."),
  "write-stall": kind("warning", "WriteStall", "Write less, or add nodes."),
  "certificate-expired": kind("warning", "CertificateExpiryImminent", "Renew the certificate."),
  "hints-waiting": kind("warning", "HintsNotDelivered", "See gramme hints."),
  "cpu-low": kind(
    "notice",
    "Overloaded",
    "Stop other programs on the machine, or raise the CPU limit.",
  ),
  overloaded: kind("notice", "Overloaded", "Send fewer requests, or add nodes."),
  "node-starting": kind("notice", "NodeNotReady", "Wait, and stop no other node meanwhile."),
  "join-missing": kind(
    "notice",
    "JoinMissing",
    "Restart it with --join and the addresses of other members. With --kademlia, use --seeds. " +
      "With --bootstrap-expect, raise that number to 2.",
  ),
  "group-large": kind("notice", "GroupNeedsSharding", shardingAdvice("GROUP")),
  "sharding-unfinished": kind(
    "notice",
    "GroupNeedsSharding",
    "Run gramme group shard GROUP again.",
  ),
  "memory-low": kind("notice", "MemoryNearLimit", MORE_MEMORY),
  "start-slow": kind(
    "notice",
    "StartSlow",
    "Stop one node at a time, and run gramme convert --engine rocksdb, which rebuilds no index " +
      "at a start.",
  ),
  "certificate-expiring": kind("notice", "CertificateExpiresSoon", "Renew the certificate."),
  "consumer-lagging": kind(
    "notice",
    "ConsumerLagging",
    "Start it, or check why it is slow. If it is no longer needed, run " +
      "gramme changes -b BUCKET --remove-consumer NAME.",
  ),
  "tombstones-waiting": kind(
    "notice",
    "TombstoneGcBehind",
    "Start or remove the members that are down. If all are up, wait.",
  ),
};

export const PROBLEM_CODES: readonly ProblemCode[] = Object.keys(PROBLEM_KINDS) as ProblemCode[];

/** Formats the `share` of a problem, which must be above 0. */
export function formatShare(share: number): string {
  return `${share < 0.001 ? "under 0.1" : Math.floor(share * 1_000) / 10} % of the keys`;
}
