/**
 * Checker `dot-uniqueness`: a dot identifies exactly one write.
 *
 *     one value per dot     across the run and all nodes, including nodes that crashed, lost a disk
 *                           or read a stale row. A node that has seen one of two values with the
 *                           same dot silently drops the other.
 *     one dot per put       a request that ran again, because the network duplicated it or a
 *                           caller resent it, would replace newer values with an old one.
 *
 * No dot may be minted twice. Wherever a dot appears, in a delta or in the final rows, it must have
 * the same key and bytes. Values are unique, so no value may have two dots, unless its put has
 * committed again after a conflict.
 *
 * Applies always.
 */
import { bytesEqual } from "#src/core/base/bytes.ts";
import { formatActor } from "#src/core/model/causality/actor.ts";
import type { Dot } from "#src/core/model/causality/record.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { BaseChecker } from "../base-checker.ts";
import { ConflictedPuts } from "../conflicted-puts.ts";
import { observeSentRows } from "./sent-rows.ts";
import { deltaOf, recordOf, valueOf } from "./stored-records.ts";

interface DotBinding {
  readonly key: Key;
  readonly dot: Dot;
}

export function dotUniqueness(run: RunView): Checker {
  return new DotUniquenessChecker(run);
}

class DotUniquenessChecker extends BaseChecker {
  readonly id = "dot-uniqueness";
  readonly rule = "a dot identifies one value of one key, on all nodes and at all times";
  readonly #conflicted: ConflictedPuts = this.track(new ConflictedPuts(this.run));
  readonly #minters: Map<string, NodeId> = new Map();
  readonly #bindings: Map<string, DotBinding> = new Map();
  readonly #names: Map<string, string[]> = new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onEvent: (node, event) => {
        if (event.kind !== "dot-minted") return;
        const name = `${formatActor(event)}#${event.n}`;
        const minter = this.#minters.get(name);
        if (minter === undefined) this.#minters.set(name, node);
        else {
          this.violations.push(
            `${event.key}: ${node} minted ${name}, which ${minter} had already minted`,
          );
        }
      },
      ...observeSentRows(({ key, delta }) => {
        for (const dot of deltaOf(delta).dots) this.#onDot(key, dot);
      }),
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
      `${name} identifies both ${valueOf(before.dot)} of ${before.key} and ` +
        `${valueOf(dot)} of ${key}`,
    );
  }

  #onNewDot(key: Key, name: string, value: string): void {
    const names = this.#names.get(value);
    if (names === undefined) return void this.#names.set(value, [name]);
    if (names.push(name) === 2 && this.#conflicted.has(value)) return;
    this.violations.push(`${key}: ${value} was put once but has dots ${names.join(" and ")}`);
  }
}
