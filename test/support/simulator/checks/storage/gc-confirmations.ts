/**
 * Checker `gc-confirmations`: a GC round collects no key of which a member has a hint, or a replica
 * has another row (rules G1 to G3).
 *
 * It looks at all members when the leader asks for the confirmations, because each of them must
 * block what it has then. It does not matter what the hint or the row holds.
 */
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { GcMessage, GcWatchRequest } from "#src/core/repair/tombstone-gc/messages.ts";
import { rowDigest } from "#src/core/storage/row.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { BaseChecker } from "../base-checker.ts";

export function gcConfirmations(run: RunView): Checker {
  return new GcConfirmationChecker(run);
}

interface Round {
  readonly watch: GcWatchRequest;
  /** Why some keys must stay. It is set when the leader asks for the confirmations. */
  obstacles?: ReadonlyMap<Key, string>;
}

class GcConfirmationChecker extends BaseChecker {
  readonly id = "gc-confirmations";
  readonly rule = "a key is not collected while a member has a hint or another row of it";
  readonly #rounds: Map<string, Round> = new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onSend: (from, _to, message) => {
        if (message.kind === "tombstone-gc") this.#onSend(from, message.payload);
      },
    });
  }

  #onSend(leader: NodeId, message: GcMessage): void {
    if (message.kind === "gc-epoch-notice") return;
    const name = `${leader}/${message.id}`;
    if (message.kind === "gc-watch" && message.rowKind !== "expired") {
      this.#rounds.set(name, { watch: message });
    }
    const round = this.#rounds.get(name);
    if (round === undefined) return;
    if (message.kind === "gc-confirm") round.obstacles ??= this.#obstaclesOf(leader, round.watch);
    if (message.kind !== "gc-collect") return;
    this.#rounds.delete(name);
    for (const { key } of message.rows) {
      this.checked++;
      const obstacle = round.obstacles?.get(key);
      if (obstacle !== undefined) this.violations.push(`${key}: collected although ${obstacle}`);
    }
  }

  #obstaclesOf(leader: NodeId, { rows }: GcWatchRequest): ReadonlyMap<Key, string> {
    const { run } = this;
    const layout = run.layoutOf(leader);
    const obstacles = new Map<Key, string>();
    for (const { key, high, low } of rows) {
      const partition = layout.partitioner.of(key);
      for (const { id } of layout.nodes) {
        if (typeof run.hint(id, key) === "object") obstacles.set(key, `${id} has a hint (rule G2)`);
        const row = layout.isHolder(id, partition) && run.storedRow(id, partition, key);
        if (typeof row !== "object") continue;
        const digest = rowDigest(row);
        if (digest.high === high && digest.low === low) continue;
        obstacles.set(key, `${id} has another row (rule G1)`);
      }
    }
    return obstacles;
  }
}
