/**
 * S4: one dot, one write.
 *
 *     one dot names one value   over the whole run and all nodes, also of a node that crashed, lost
 *                               its disk or read a stale row. Whoever has seen the first of two
 *                               values under one dot drops the second unread
 *     one try has one dot       a request that is carried out again, because the network doubled
 *                               it, replaces whatever was put since with what was there before
 *
 * So no dot is minted twice, and wherever a dot is seen, in a delta on its way or in the final
 * rows, it carries the same key and the same bytes; and no value, since values are unique, has more
 * dots than its put has tries that may have had an effect. Which puts may be tried again after
 * such a try is S20's matter.
 *
 * Where it holds: always.
 */
import { bytesEqual } from "../../core/base/bytes.ts";
import { formatActor } from "../../core/model/causality/actor.ts";
import type { Dot } from "../../core/model/causality/record.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Checker, RunView } from "../cluster/checker.ts";
import type { HistoryEntry } from "../cluster/history.ts";
import { executionsMax } from "../cluster/history.ts";
import { BaseChecker } from "./base-checker.ts";
import { deltaOf, recordOf, valueOf } from "./stored-records.ts";

interface DotBinding {
  readonly key: Key;
  readonly dot: Dot;
}

export function dotUniqueness(run: RunView): Checker {
  return new DotUniquenessChecker(run);
}

class DotUniquenessChecker extends BaseChecker {
  readonly id = "S4";
  readonly rule = "one dot names one value of one key, for ever and everywhere";
  readonly #minters: Map<string, NodeId> = new Map();
  readonly #bindings: Map<string, DotBinding> = new Map();
  readonly #names: Map<string, string[]> = new Map();
  readonly #puts: Map<string, HistoryEntry> = new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onInvoke: (entry) => {
        if (entry.value !== undefined) this.#puts.set(entry.value, entry);
      },
      onEvent: (node, event) => {
        if (event.kind !== "dot-minted") return;
        const name = `${formatActor(event)}#${event.n}`;
        const minter = this.#minters.get(name);
        if (minter === undefined) this.#minters.set(name, node);
        else this.violations.push(`${event.key}: ${node} minted ${name}, as ${minter} had before`);
      },
      onSend: (_from, _to, message) => {
        if (message.kind !== "write" && message.kind !== "hint") return;
        for (const dot of deltaOf(message.delta).dots) this.#onDot(message.key, dot);
      },
    });
  }

  protected override checkFinalState(run: RunView): void {
    for (const node of run.nodes) {
      for (const { key, row } of run.contents(node)) {
        for (const dot of recordOf(row)?.dots ?? []) this.#onDot(key, dot);
      }
    }
  }

  #onDot(key: Key, dot: Dot): void {
    this.checked++;
    const name = `${formatActor(dot)}#${dot.n}`;
    const before = this.#bindings.get(name);
    if (before === undefined) {
      this.#bindings.set(name, { key, dot });
      this.#onNewDot(key, name, valueOf(dot));
      return;
    }
    if (before.key === key && bytesEqual(before.dot.payload, dot.payload)) return;
    this.violations.push(
      `${name} names ${valueOf(before.dot)} of ${before.key} and ${valueOf(dot)} of ${key}`,
    );
  }

  #onNewDot(key: Key, name: string, value: string): void {
    const names = this.#names.get(value);
    if (names === undefined) return void this.#names.set(value, [name]);
    names.push(name);
    const put = this.#puts.get(value);
    const dotsMax = put === undefined ? 1 : executionsMax(put);
    if (names.length <= dotsMax) return;
    const times = dotsMax === 1 ? "once" : `${dotsMax} times`;
    this.violations.push(`${key}: ${value} was put ${times} and is ${names.join(" and ")}`);
  }
}
