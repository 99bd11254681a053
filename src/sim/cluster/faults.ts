/**
 * The names of the faults that a run can inject. Each injection is counted, and a sweep fails if
 * one of them never occurs, because that fault would be untested.
 *
 * A clog delays all messages on one link for a while. In a bridge partition, both sides reach one
 * node but not each other. After a silent crash, peers are not notified that their connections have
 * ended. `superseded` counts boots that ended because a peer knew a newer generation.
 */
import type { DiskFault } from "../storage/disk/disk-faults.ts";
import { DISK_FAULTS } from "../storage/disk/disk-faults.ts";

const CLUSTER_FAULTS = [
  "message-lost",
  "message-duplicated",
  "message-late",
  "message-delayed",
  "partition-split",
  "partition-isolate",
  "partition-bridge",
  "partition-one-way",
  "clog",
  "crash",
  "crash-silent",
  "stop",
  "restart-unclean",
  "restart-clean",
  "restart-lost",
  "restart-new-identity",
  "pause",
  "slow",
  "row-damaged",
  "disk-stalled",
  "disk-slow",
  "disk-full",
  "write-rejected",
  "clock-jump",
  // Faults of nodes with log storage.
  "power-loss",
  "restart-restored",
  "restart-copied",
  "fail-stop",
  "boot-failed",
  "superseded",
  // Faults of runs with membership changes.
  "members-changed",
  "change-amended",
  "change-reverted",
  "change-paused",
  // Faults of runs with regions.
  "region-cut",
  "region-down",
  // Faults that wait for a step of a consensus protocol.
  "crash-before-sync",
  "vote-held",
  "entry-preempted",
  "cut-in-move",
  "crash-in-commit",
  "preempted-in-commit",
] as const;

/** The name under which an injected fault is counted. */
export type FaultKind = (typeof CLUSTER_FAULTS)[number] | DiskFault;

/** The fault kinds that a sweep considers in its coverage check. */
export const FAULT_KINDS: readonly FaultKind[] = [
  ...new Set([...CLUSTER_FAULTS, ...DISK_FAULTS.filter((fault) => fault !== "disk-slowed")]),
];
