/**
 * Tracks the puts that a replica has acknowledged with a conflict. Under the rule `newest`, such a
 * put commits a second time if it has no context, and may then give its value a second dot.
 *
 * The checkers that use this tracker rely on a limit in guarantees.md: "A put whose coordinator has
 * missed a value commits twice, and can undo a write that has seen it before its response."
 */
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { Message } from "#src/core/node/messages.ts";
import type { RunView } from "#src/sim/cluster/checker.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import type { Observer } from "#src/sim/cluster/observer.ts";
import { deltaOf, recordOf, valueOf } from "./storage/stored-records.ts";

export class ConflictedPuts {
  readonly observer: Observer;
  readonly #run: RunView;
  /** The values of the puts that may commit twice. */
  readonly #overwrites: Set<string> = new Set();
  /** By coordinator and ID. */
  readonly #writes: Map<string, { readonly key: Key; readonly value: string }> = new Map();
  readonly #met: Map<string, readonly string[]> = new Map();

  constructor(run: RunView) {
    this.#run = run;
    this.observer = {
      onInvoke: (entry) => {
        if (isOverwrite(entry) && entry.batch === undefined) this.#overwrites.add(entry.value!);
      },
      onSend: (from, to, message) => this.#onSend(from, to, message),
    };
  }

  has(value: string): boolean {
    return this.#met.has(value);
  }

  /** Returns the values that the replicas with a conflict have held. */
  valuesMetBy(value: string): readonly string[] {
    return this.#met.get(value) ?? [];
  }

  #onSend(from: NodeId, to: NodeId, message: Message): void {
    if (message.kind === "write") {
      const [value = "", ...others] = deltaOf(message.delta).dots.map(valueOf);
      const isPut = others.length === 0 && this.#overwrites.has(value);
      if (isPut) this.#writes.set(`${from} ${message.id}`, { key: message.key, value });
    } else if (message.kind === "conflict-ack") {
      const write = this.#writes.get(`${to} ${message.id}`);
      if (write === undefined) return;
      const held = recordOf(this.#run.row(from, write.key))?.dots.map(valueOf) ?? [];
      this.#met.set(write.value, [...this.valuesMetBy(write.value), ...held]);
    }
  }
}

/** Whether the entry is a put that replaces all earlier values of its key. */
export function isOverwrite({ operation, bucket, inputContext }: HistoryEntry): boolean {
  return operation === "put" && bucket !== "siblings" && inputContext === undefined;
}
