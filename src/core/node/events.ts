/** Every event that the core emits. Logs, metrics, traces and the simulator consume this stream. */
import type { MembershipEvent } from "../cluster/membership/events.ts";
import type { LayoutEvent } from "../cluster/rebalance/events.ts";
import type { LogReset } from "../commit-log/env.ts";
import type { ReplicationEvent } from "../protocol/events.ts";
import type { AntiEntropyEvent } from "../repair/anti-entropy/events.ts";
import type { WatchedKeyChanged } from "../replica/key-watch/events.ts";
import type { KeyEvicted } from "../replica/size-limit/events.ts";
import type { GcEvent } from "../repair/tombstone-gc/events.ts";
import type { KeyDropped } from "./dropped-keys.ts";

/** An event from a node's deterministic core. Use its `kind` field to narrow the type. */
export type CoreEvent =
  | MembershipEvent
  | AntiEntropyEvent
  | GcEvent
  | KeyEvicted
  | KeyDropped
  | WatchedKeyChanged
  | LogReset
  | LayoutEvent
  | ReplicationEvent;
