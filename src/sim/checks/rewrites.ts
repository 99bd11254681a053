/**
 * Recognizes the rewrite of an overwrite from the messages of a run. A replica reports a conflict
 * with the put's first dot, and the same coordinator then writes the value once more, under a dot
 * that replaces the first. Until then the put is still running, and so has not been acknowledged.
 */
import { sameIdentity } from "../../core/model/causality/actor.ts";
import { contains } from "../../core/model/causality/context.ts";
import { compareDots, type CausalRecord, type Dot } from "../../core/model/causality/record.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Observer } from "../cluster/observer.ts";
import { deltaOf, valueOf, recordOf } from "./stored-records.ts";

export class Rewrites {
  readonly observer: Observer;
  /** The dot of each overwrite that was sent, by coordinator and request ID. */
  readonly #sent: Map<string, Dot> = new Map();
  /** The first dots with which a replica has reported a conflict, by coordinator and value. */
  readonly #conflicts: Map<string, Dot> = new Map();
  readonly #rewrites: Map<string, Dot> = new Map();

  constructor(onRewrite: (key: Key, dot: Dot) => void = () => {}) {
    const onRecord = (node: NodeId, key: Key, record: CausalRecord | undefined): void => {
      for (const dot of this.#conflicts.size === 0 ? [] : (record?.dots ?? [])) {
        const value = valueOf(dot);
        const first = this.#conflicts.get(`${node} ${value}`);
        if (first === undefined || compareDots(first, dot) === 0 || !sameIdentity(first, dot)) {
          continue;
        }
        if (this.#rewrites.has(value) || !contains(record!.context, first, first.n)) continue;
        this.#rewrites.set(value, dot);
        onRewrite(key, dot);
      }
    };
    this.observer = {
      onPersist: (node, writes) => {
        if (this.#conflicts.size === 0) return;
        for (const { key, row } of writes) onRecord(node, key, recordOf(row));
      },
      onSend: (from, to, message) => {
        if (message.kind === "write-conflict") {
          const dot = this.#sent.get(`${to} ${message.id}`);
          if (dot !== undefined) this.#conflicts.set(`${to} ${valueOf(dot)}`, dot);
        }
        if (message.kind !== "write" && message.kind !== "hint") return;
        const delta = deltaOf(message.delta);
        onRecord(from, message.key, delta);
        if (message.kind === "write" && message.isOverwrite) {
          this.#sent.set(`${from} ${message.id}`, delta.dots[0]!);
        }
      },
    };
  }

  /** Returns the second dot of a value, if it has one. */
  dotOf(value: string): Dot | undefined {
    return this.#rewrites.get(value);
  }

  has(dot: Dot): boolean {
    const second = this.#rewrites.get(valueOf(dot));
    return second !== undefined && compareDots(second, dot) === 0;
  }
}
