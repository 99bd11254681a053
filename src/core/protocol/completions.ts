/**
 * Routes the completions of disk writes. Before a subsystem calls `Effects.persist`, it names the
 * target of the completion, and gets the token for the write.
 */
import { IdTable } from "../base/id-table.ts";
import type { Instant } from "../base/instant.ts";
import type { DiskWriteResult } from "../storage/engine.ts";

/** The token of a write whose completion needs no action. */
export const NO_TOKEN = 0;

export type OnCompleted = (now: Instant, result: DiskWriteResult) => void;

export interface CompletionTarget {
  /** Receives the target too, so that frequent writes can share one function. */
  onCompleted(now: Instant, result: DiskWriteResult, target: this): void;
}

export class Completions {
  readonly #targets: IdTable<CompletionTarget> = new IdTable();

  /** Returns the token for one write. */
  tokenFor<Target extends CompletionTarget>(target: Target): number {
    const token = this.#targets.nextId();
    this.#targets.set(token, target);
    return token;
  }

  deliver(now: Instant, token: number, result: DiskWriteResult): void {
    const target = this.#targets.take(token);
    target?.onCompleted(now, result, target);
  }

  /** Returns the targets of the writes that have not completed. */
  pending(): CompletionTarget[] {
    return this.#targets.ids().map((token) => this.#targets.get(token)!);
  }
}
