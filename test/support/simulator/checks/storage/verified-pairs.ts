/**
 * Checker `verified-pairs`: anti-entropy reports a match only for replicas with the same records.
 *
 * The checker notes the initiator's rows when it first sends a root, and compares the responder's
 * rows with them at the step in which that node sends the match (rule A1). It reads the rows and
 * not the Merkle trees, so it also finds a tree that no longer describes its rows.
 *
 * Applies to the keys that are readable on both sides, because a node may not know of the damage.
 */
import { sameContext } from "#src/core/model/causality/context.ts";
import type { CausalRecord } from "#src/core/model/causality/record.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { BaseChecker } from "../base-checker.ts";
import { recordOf } from "./stored-records.ts";

export function verifiedPairs(run: RunView): Checker {
  return new VerifiedPairsChecker(run);
}

/** The latest round of an initiator, with its records at the start. */
interface StartedRound {
  readonly id: number;
  readonly partition: number;
  readonly records: readonly (readonly [Key, CausalRecord | undefined])[];
}

class VerifiedPairsChecker extends BaseChecker {
  readonly id = "verified-pairs";
  readonly rule = "anti-entropy reports a match only for replicas with the same records";
  readonly #rounds: Map<NodeId, StartedRound> = new Map();
  /** The keys that nodes have stored, by partition. */
  readonly #keys: Map<number, Set<Key>> = new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onPersist: (_node, writes) => {
        for (const { partition, key } of writes) {
          this.#keys.set(partition, (this.#keys.get(partition) ?? new Set()).add(key));
        }
      },
      onSend: (from, to, message) => {
        if (message.kind !== "anti-entropy") return;
        const { payload } = message;
        if (payload.kind === "root-request") this.#onRequest(from, payload.id, payload.partition);
        if (payload.kind === "root-match") this.#onMatch(from, to, payload.id);
      },
    });
  }

  #onRequest(node: NodeId, id: number, partition: number): void {
    if (this.#rounds.get(node)?.id === id) return;
    const keys = [...(this.#keys.get(partition) ?? [])];
    const records = keys.map((key) => [key, this.#recordOf(node, partition, key)] as const);
    this.#rounds.set(node, { id, partition, records });
  }

  #onMatch(responder: NodeId, initiator: NodeId, id: number): void {
    const round = this.#rounds.get(initiator);
    if (round?.id !== id) return;
    for (const [key, theirs] of round.records) {
      const ours = this.#recordOf(responder, round.partition, key);
      if (!this.counts(ours !== undefined && theirs !== undefined)) continue;
      const isSame = sameContext(ours!.context, theirs!.context);
      if (isSame && ours!.dots.length === theirs!.dots.length) continue;
      this.violations.push(
        `${key}: ${responder} reported a match with ${initiator}, which differs`,
      );
    }
  }

  #recordOf(node: NodeId, partition: number, key: Key): CausalRecord | undefined {
    return recordOf(this.run.storedRow(node, partition, key));
  }
}
