/**
 * Checker `decisions`: the parts of a transaction across partitions all follow its decision. An
 * attempt prepares each scope once and in order, and commits only while it holds all of them. An
 * intent is applied whole if the decision is chosen, and is dropped only if it never will be.
 */
import { bytesEqual } from "#src/core/base/bytes.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { Message } from "#src/core/node/messages.ts";
import { stepOf } from "#src/core/protocol/requests.ts";
import type { CheckerFactory, RunView } from "#src/sim/cluster/checker.ts";
import {
  AttemptChecker,
  type AttemptListener,
  type AttemptRecord,
  nameOfPart,
  type PartRecord,
} from "./attempt-tracker.ts";

export const decisions: CheckerFactory = (run) => new DecisionsChecker(run);

class DecisionsChecker extends AttemptChecker implements AttemptListener {
  readonly id = "decisions";
  readonly rule = "each part of a transaction is prepared once, and is finished as it was decided";
  /**
   * The nodes that may send each prepare, by its attempt and scope. A node passes that right on
   * with the prepare, and gets it back only with a failure that rules out any effect.
   */
  readonly #senders: Map<string, Set<NodeId>> = new Map();
  /** Those nodes again, by the sender and the ID of each request that has no response yet. */
  readonly #sent: Map<string, Set<NodeId>> = new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onSend: (from, _to, message) => this.#onSend(from, message),
      onReceive: (_from, to, message) => this.#onReceive(to, message),
    });
  }

  onPrepared(part: PartRecord): void {
    const { attempt, scope, partition } = part;
    if (!this.isIntact(part)) return;
    const earlier = attempt.parts.slice(0, -1);
    const isFirst = attempt.decision === undefined && earlier.every((each) => each.scope !== scope);
    this.expect(isFirst, "X4", partition, () => {
      return `${nameOfPart(part)} was prepared for a second time, or after its decision`;
    });
    const higher = earlier.find((each) => each.scope > scope);
    this.expect(higher === undefined, "X8", partition, () => {
      return `${nameOfPart(part)} was prepared after scope ${higher!.scope}`;
    });
  }

  onDecided(attempt: AttemptRecord, replaced: AttemptRecord | undefined): void {
    const { id, partition, parts, decision } = attempt;
    for (const part of replaced?.parts ?? []) {
      if (!this.isIntact(attempt, part)) continue;
      this.expect(part.finish !== undefined, "X7", partition, () => {
        return `attempt ${id} replaced the decision that ${nameOfPart(part)} still needs`;
      });
    }
    const prepared = parts.map(({ scope }) => scope).join(" ");
    const named = decision?.scopes.join(" ");
    this.expect(named === prepared, "X1 or X7", partition, () => {
      return `attempt ${id} has held the scopes [${prepared}], but its row names [${named}]`;
    });
    for (const part of parts) {
      if (!this.isIntact(attempt, part)) continue;
      this.expect(part.finish === undefined, "X5, X6 or X9", partition, () => {
        return `${nameOfPart(part)} was finished before its decision was chosen`;
      });
    }
  }

  onFinished(part: PartRecord): void {
    const { attempt, partition, intent, changes } = part;
    if (intent.length === 0 || !this.isIntact(attempt, part)) return;
    if (attempt.decision === undefined) {
      return this.expect(changes.length === 0, "X2, X6 or X9", partition, () => {
        return `${nameOfPart(part)} changed ${changes[0]!.key} without a decision`;
      });
    }
    const isApplied =
      changes.length === intent.length &&
      changes.every(({ key, delta }, at) => {
        return key === intent[at]!.key && bytesEqual(delta, intent[at]!.delta);
      });
    this.expect(isApplied, "X2, X6 or X9", partition, () => {
      const keys = changes.map(({ key }) => key).join(" ");
      return `${nameOfPart(part)} has committed, but its changes [${keys}] are not its intent`;
    });
  }

  #onSend(from: NodeId, message: Message): void {
    if (message.kind !== "forward-request") return;
    const name = nameOfPrepare(message);
    if (name === undefined) return;
    const senders = this.#senders.get(name) ?? new Set([from]);
    this.#senders.set(name, senders);
    this.#sent.set(`${from} ${message.request.id}`, senders);
    const partition = this.run.layout.partitioner.of(message.request.key);
    this.expect(senders.delete(from), "X4", partition, () => {
      return `${from} sent ${name} again, although the first copy may still take effect`;
    });
  }

  #onReceive(to: NodeId, message: Message): void {
    if (message.kind === "forward-request") {
      const name = nameOfPrepare(message);
      if (name !== undefined) this.#senders.get(name)?.add(to);
    } else if (message.kind === "forward-response" && this.#sent.size > 0) {
      const { id, outcome } = message;
      const isRefused = outcome.kind === "failed" && outcome.code !== "OUTCOME_UNKNOWN";
      if (isRefused) this.#sent.get(`${to} ${id}`)?.add(to);
      this.#sent.delete(`${to} ${id}`);
    }
  }
}

function nameOfPrepare({ request }: Message & { kind: "forward-request" }): string | undefined {
  const step = stepOf(request);
  if (step?.kind !== "prepare") return undefined;
  return `the prepare of attempt ${step.attempt} for scope ${step.scope}`;
}
