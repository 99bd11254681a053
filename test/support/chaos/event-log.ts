/**
 * The events of a chaos run that its history does not show, as logged by `event-recorder.ts`.
 *
 * Collection and pruning shrink contexts, so a checker must add the removed entries to a context
 * before comparing it with an older one. A node removes only entries that have no live value on any
 * replica, so every value that they cover must stay absent.
 */
import { existsSync, readFileSync } from "node:fs";
import {
  type CausalContext,
  EMPTY_CONTEXT,
  joinContexts,
} from "#src/core/model/causality/context.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { NodeEvent } from "#src/server/runtime/events.ts";

export type LoggedEvent = Extract<NodeEvent, { kind: "tombstone-collected" | "vector-pruned" }>;

export interface EventLogEntry {
  readonly node: NodeId;
  /** Milliseconds since the start of the run. */
  readonly at: number;
  readonly event: LoggedEvent;
}

export class EventLog {
  readonly entries: readonly EventLogEntry[];
  readonly #byKey: Map<Key, EventLogEntry[]> = new Map();

  constructor(entries: readonly EventLogEntry[]) {
    this.entries = entries;
    for (const entry of entries) {
      const ofKey = this.#byKey.get(entry.event.key) ?? [];
      ofKey.push(entry);
      this.#byKey.set(entry.event.key, ofKey);
    }
  }

  /** Returns the context entries of the key that any node removed before the given time. */
  removedBefore(key: Key, time: number): CausalContext {
    let removed = EMPTY_CONTEXT;
    for (const { at, event } of this.#byKey.get(key) ?? []) {
      if (at < time) removed = joinContexts(removed, event.context);
    }
    return removed;
  }
}

/** Reads the log of one node. `zeroMs` is the start of the run on the monotonic clock. */
export function readEventLog(file: string, node: NodeId, zeroMs: number): readonly EventLogEntry[] {
  if (!existsSync(file)) return [];
  const lines = readFileSync(file, "utf8").split("\n");
  // The last element is empty, or a line that the node is still writing.
  return lines.slice(0, -1).map((line) => {
    const { monotonicMs, event } = JSON.parse(line) as { monotonicMs: number; event: LoggedEvent };
    return { node, at: monotonicMs - zeroMs, event };
  });
}
