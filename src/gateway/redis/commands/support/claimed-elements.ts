/** List elements that a command has claimed. See `core/model/crdt/list-claims.ts`. */
import { setTimeout as sleep } from "node:timers/promises";
import { GrammeError } from "../../../../client/request/gramme-error.ts";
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
import { KeySnapshot, mutationRequest, type Part } from "../../session/key-snapshot.ts";
import type { Keyspace } from "../../session/keyspace.ts";
import { readModifyWrite, type WritePlan } from "./read-modify-write.ts";

const RETRY_MS = 50;
/** Leaves room in a reply for the last page. */
const CLAIMED_BYTES_MAX = 16 * 1024 * 1024;

export class ClaimedElements {
  readonly parts: Part[] = [];
  /** Whether the list had only elements that other clients have claimed. */
  isContended = false;
  readonly #keyspace: Keyspace;
  readonly #key: Key;
  /** The deadline of the claim of each part, by the clock of its coordinator. */
  readonly #deadlines: number[] = [];

  constructor(keyspace: Keyspace, key: Key) {
    this.#keyspace = keyspace;
    this.#key = key;
  }

  /** Claims up to `count` elements. Large ones take several writes, and a failure ends those. */
  async claim(end: "first" | "last", count: number): Promise<this> {
    const { parts } = this;
    for (let bytes = 0; parts.length < count && bytes < CLAIMED_BYTES_MAX;) {
      let before: KeySnapshot;
      try {
        before = await this.#write([claimStep(end, count - parts.length)]);
      } catch (error) {
        if (parts.length > 0 && GrammeError.is(error)) break;
        throw error;
      }
      const page = before.ordered("list", { by: "name", reverse: end === "last" });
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
  async settle(isDelivered: boolean): Promise<void> {
    const endsAt = performance.now() + CLAIM_MS;
    do {
      try {
        await (isDelivered ? this.#release() : this.#putBack());
        return;
      } catch (error) {
        if (!isTransient(error)) return;
      }
      await sleep(RETRY_MS, undefined, { ref: false });
    } while (performance.now() < endsAt);
  }

  #release(): Promise<unknown> {
    return this.#write(this.parts.map((_, at) => this.#releaseStep(at)));
  }

  #releaseStep(at: number): MutationStep {
    return releaseStep(this.parts[at]![0], this.#deadlines[at]!);
  }

  #putBack(): Promise<unknown> {
    const claims = this.parts.map(([position], at) => claimed(position, this.#deadlines[at]!));
    const compute = (snapshot: KeySnapshot): WritePlan => {
      const stored = snapshot.parts("list");
      const steps = this.parts.flatMap(([position, value], at): MutationStep[] => {
        if (!stored.has(claims[at]!)) return [];
        const path = partPath("list", position);
        return [this.#releaseStep(at), { kind: "put", path, value, when: "always" }];
      });
      return { steps, reply: null };
    };
    return readModifyWrite(this.#keyspace, this.#key, "list", compute, claims);
  }

  async #write(steps: readonly MutationStep[]): Promise<KeySnapshot> {
    return new KeySnapshot(await this.#keyspace.send(mutationRequest(this.#key, "list", steps)));
  }
}
