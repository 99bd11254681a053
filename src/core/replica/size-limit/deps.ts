/** The interface through which size limits use the rest of the node. */
import type { BackgroundJob } from "../../base/background-scheduler.ts";
import type { DeadlineWheel } from "../../base/deadlines.ts";
import type { HashSecret } from "../../base/hashes/half-siphash.ts";
import type { Instant } from "../../base/instant.ts";
import type { CausalContext } from "../../model/causality/context.ts";
import type { IndexDefinitions } from "../../model/buckets/index-definition.ts";
import type { Key } from "../../model/keys/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { Effects } from "../../protocol/effects.ts";
import type { RowScanner } from "../../storage/engine.ts";
import type { KeyEvicted } from "./events.ts";
import type { SizeLimitEnvelope } from "./messages.ts";

export interface SizeLimitDeps {
  readonly self: NodeId;
  readonly secret: HashSecret;
  readonly rows: Pick<RowScanner, "scan">;
  /** Paces the scan that builds the index. Eviction is part of a write's cost, and is not paced. */
  readonly job: BackgroundJob;
  readonly deadlines: DeadlineWheel;
  readonly effects: Pick<Effects<SizeLimitEnvelope, KeyEvicted>, "send" | "emit">;
  readonly layout: () => Layout;
  readonly isUp: (peer: NodeId) => boolean;
  readonly isResponsive: (peer: NodeId) => boolean;
  readonly hasHintsFor: (peer: NodeId) => boolean;
  readonly hasRows: (partition: number) => boolean;
  readonly wallMs: () => number;
  /** Returns the wall-clock time at which the row expires: 0 for a tombstone, or Infinity. */
  readonly deadFromMs: (row: Uint8Array) => number;
  readonly indexBytesOf: (indexes: IndexDefinitions, key: Key, row: Uint8Array) => number;
  /** Returns the context of the local row, or undefined unless it is readable and live. */
  readonly contextOf: (partition: number, key: Key) => CausalContext | undefined;
  /** Whether the limit on requests in flight admits another delete. */
  readonly hasCapacity: (now: Instant) => boolean;
  /**
   * Coordinates a delete on this node. With a context, the local row changes before this returns.
   * Without one, a quorum is read first. A large collection is deleted only if `isWanted` returns
   * true after that read.
   */
  readonly delete: (
    now: Instant,
    key: Key,
    context: CausalContext | undefined,
    isWanted: () => boolean,
    done: (now: Instant, isDeleted: boolean) => void,
  ) => void;
}
