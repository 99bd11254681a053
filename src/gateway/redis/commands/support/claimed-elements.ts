/** List elements that a command has claimed. See `core/model/crdt/list-claims.ts`. */
import { setTimeout as sleep } from "node:timers/promises";
import { GrammeError } from "../../../../client/request/gramme-error.ts";
import type { Part } from "../../../../core/model/crdt/answer.ts";
import { partPath } from "../../../../core/model/crdt/data-type.ts";
import {
  CLAIM_MS,
  claimDeadlineOf,
  claimStep,
  hasOnlyClaims,
  releaseStep,
} from "../../../../core/model/crdt/list-claims.ts";
import { claimed } from "../../../../core/model/crdt/list-positions.ts";
import type { MutationStep } from "../../../../core/model/crdt/mutation.ts";
import type { Key } from "../../../../core/model/ring/key.ts";
import { isTransient } from "../../session/blocked-clients.ts";
import { KeySnapshot, mutationRequest, queryRequest } from "../../session/key-snapshot.ts";
import type { Task } from "../../session/task.ts";
import { binaryToBytes, bytesToBinary } from "../../../../core/base/utf8.ts";
import { type InternalCommand, internalCommand } from "../command.ts";
import type { DataSession } from "../../session/data-session.ts";

const RETRY_MS = 50;
/** Leaves room in a reply for the last page. */
const CLAIMED_BYTES_MAX = 16 * 1024 * 1024;

/** The arguments are the position and the claim's deadline of each element. */
export const PUT_BACK: InternalCommand = internalCommand("put-back", (transaction, key, args) => {
  const steps: MutationStep[] = [];
  for (let at = 0; at < args.length; at += 2) {
    const [position, untilMs] = [bytesToBinary(args[at]!), Number(bytesToBinary(args[at + 1]!))];
    const claim = claimed(position, untilMs);
    const found = new KeySnapshot(transaction.step(queryRequest(key, "list", [claim])));
    const value = found.parts("list").get(claim);
    if (value === undefined) continue;
    const path = partPath("list", position);
    steps.push(releaseStep(position, untilMs), { kind: "put", path, value, when: "always" });
  }
  if (steps.length > 0) transaction.step(mutationRequest(key, "list", steps));
  return null;
});

export class ClaimedElements {
  readonly parts: Part[] = [];
  /** Whether the list had only elements that other clients have claimed. */
  isContended = false;
  readonly #session: DataSession;
  readonly #key: Key;
  /** The deadline of the claim of each part, by the clock of its coordinator. */
  readonly #deadlines: number[] = [];

  constructor(session: DataSession, key: Key) {
    this.#session = session;
    this.#key = key;
  }

  /** Claims up to `count` elements. Large ones take several writes, and a failure ends those. */
  *claim(end: "first" | "last", count: number): Task<this> {
    const { parts } = this;
    for (let bytes = 0; parts.length < count && bytes < CLAIMED_BYTES_MAX;) {
      let before: KeySnapshot;
      try {
        before = yield* this.#write([claimStep(end, count - parts.length)]);
      } catch (error) {
        if (parts.length > 0 && GrammeError.is(error)) break;
        throw error;
      }
      const page = before.ordered;
      for (const part of page) {
        bytes += part[1].length;
        this.#deadlines.push(claimDeadlineOf(before.summary));
      }
      parts.push(...page);
      this.isContended = hasOnlyClaims(before.summary);
      if (page.length >= before.summary.size) break;
    }
    return this;
  }

  /** Removes the elements, or puts them back. If that keeps failing, the claim expires. */
  *settle(isDelivered: boolean): Task<void> {
    const endsAt = performance.now() + CLAIM_MS;
    do {
      try {
        yield* isDelivered ? this.#release() : this.#putBack();
        return;
      } catch (error) {
        if (!isTransient(error)) return;
      }
      yield sleep(RETRY_MS, undefined, { ref: false });
    } while (performance.now() < endsAt);
  }

  #release(): Task<unknown> {
    const steps = this.parts.map(([position], at) => releaseStep(position, this.#deadlines[at]!));
    return this.#write(steps);
  }

  #putBack(): Task<unknown> {
    const args = this.parts.flatMap(([position], at) => [position, `${this.#deadlines[at]}`]);
    return PUT_BACK.call(this.#session, this.#key, args.map(binaryToBytes));
  }

  *#write(steps: readonly MutationStep[]): Task<KeySnapshot> {
    return new KeySnapshot(
      yield* this.#session.keyspace.send(mutationRequest(this.#key, "list", steps)),
    );
  }
}
