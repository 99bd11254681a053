/** The state of a playground session as plain data, which a thread can send to the page. */
import type { Level } from "../../core/protocol/requests.ts";

/** The subsystem that a message or log line belongs to. */
export type Topic = "request" | "hint" | "repair" | "transfer" | "anti-entropy" | "gossip" | "gc";

/** A message between two nodes. */
export interface Flight {
  readonly id: number;
  readonly from: string;
  readonly to: string;
  readonly kind: string;
  readonly topic: Topic;
  readonly sentAt: number;
  /** The link is cut or the receiver is down. */
  readonly isLost: boolean;
}

export interface LogLine {
  readonly id: number;
  readonly at: number;
  readonly topic: Topic | "fault";
  readonly text: string;
}

/** One node's copy of a key. A copy without values is a tombstone. */
export interface KeyCopy {
  /** A dot such as `n1:2` names the second write that n1 coordinated. */
  readonly values: readonly { readonly text: string; readonly dot: string }[];
  readonly vector: readonly string[];
}

export interface NodeSnapshot {
  readonly id: string;
  /** Empty in a cluster without regions. */
  readonly region: string;
  readonly isUp: boolean;
  readonly isMember: boolean;
  readonly copies: ReadonlyMap<string, KeyCopy>;
  readonly hints: readonly { readonly key: string; readonly targets: readonly string[] }[];
  /** The states of the other nodes according to this node's failure detector. */
  readonly peers: ReadonlyMap<string, string>;
}

export interface KeyPlacement {
  readonly name: string;
  readonly partition: number;
  readonly replicas: readonly string[];
  readonly isConverged: boolean;
}

export interface RequestSnapshot {
  readonly id: number;
  readonly client: string;
  /** Such as `put cart = milk via n1, W=2`. */
  readonly text: string;
  readonly status: "open" | "ok" | "fail" | "info";
  readonly values: readonly string[];
  readonly result: string;
}

/** The latest anti-entropy round that found a difference, as far as it has progressed. */
export interface MerkleComparison {
  readonly node: string;
  readonly peer: string;
  readonly partition: number;
  readonly branches: readonly number[];
  readonly leaves: readonly number[];
  readonly keys: readonly string[];
}

export interface RingSnapshot {
  readonly kind: "ring";
  readonly nodes: readonly NodeSnapshot[];
  readonly cuts: readonly (readonly [string, string])[];
  /** The replicas of each partition. */
  readonly owners: readonly (readonly string[])[];
  /** The partitions that are moving to other replicas. */
  readonly moving: readonly number[];
  readonly isChanging: boolean;
  readonly keys: readonly KeyPlacement[];
  /** The latest requests, oldest first. */
  readonly requests: readonly RequestSnapshot[];
  readonly r: Level;
  readonly w: Level;
  readonly merkle: MerkleComparison | undefined;
}

/** An overlay ID, reduced to its leading bits and its position from 0 to 1 in the ID space. */
export interface OverlayPoint {
  readonly bits: string;
  readonly position: number;
}

export interface LookupSnapshot {
  readonly node: string;
  readonly key: string;
  readonly target: OverlayPoint;
  /** The nodes queried so far, with the number of leading bits that they share with the target. */
  readonly queried: readonly { readonly node: string; readonly sharedBits: number }[];
  /** Undefined until the lookup has finished. */
  readonly result: { readonly closest: readonly string[]; readonly hops: number } | undefined;
}

export interface OverlaySnapshot {
  readonly kind: "overlay";
  /** Sorted by position. */
  readonly nodes: readonly ({ readonly id: string; readonly isUp: boolean } & OverlayPoint)[];
  readonly lookup: LookupSnapshot | undefined;
}

export type WorldSnapshot = RingSnapshot | OverlaySnapshot;

export interface StepSnapshot {
  readonly title: string;
  readonly text: string;
  /** A step is `missed` if other actions have prevented its outcome. */
  readonly state: "waiting" | "running" | "done" | "missed";
  readonly outcome: string;
}

export interface SessionSnapshot {
  readonly scenario: string;
  readonly seed: number;
  readonly replicas: number;
  readonly now: number;
  readonly traceHash: string;
  /** The fragment of the link that reproduces this state. */
  readonly link: string;
  readonly steps: readonly StepSnapshot[];
  readonly flights: readonly Flight[];
  readonly log: readonly LogLine[];
  readonly world: WorldSnapshot;
}
