/**
 * Checker `known-outcomes`: while one node at a time fails, every command has a known outcome.
 * `serializability`, `counters` and `sequences` check that it acts at most once.
 *
 * A command is skipped if two nodes have lost their memory during it or just before it, because
 * the first of them has not recovered from its fault then.
 */
import type { Instant } from "../../core/base/instant.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Checker, RunView } from "../cluster/checker.ts";
import type { CommandEntry } from "../cluster/commands.ts";
import { BaseChecker } from "./base-checker.ts";

/** The time that a node needs after a restart until it can tell which calls it has seen. */
const RECOVERY_MS = 300;

export function knownOutcomes(run: RunView): Checker {
  return new KnownOutcomesChecker(run);
}

class KnownOutcomesChecker extends BaseChecker {
  readonly id = "known-outcomes";
  readonly rule = "no outcome is unknown under one fault";
  readonly #recoveredAt: Map<NodeId, Instant> = new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onRestart: (node, _kind, at) => void this.#recoveredAt.set(node, at + RECOVERY_MS),
      onCommand: (entry) => this.#check(entry),
    });
  }

  #check({ command, status, call }: CommandEntry): void {
    const failed = this.run.members.filter((node) => {
      return !this.run.isUp(node) || (this.#recoveredAt.get(node) ?? 0) > call.invokedAt;
    });
    if (!this.counts(failed.length < 2) || status !== "info") return;
    const attempts = call.attempts.map(({ node, failure }) => `${node} ${failure}`).join(", ");
    this.violations.push(`the ${command.kind} at ${call.invokedAt} has no outcome: ${attempts}`);
  }
}
