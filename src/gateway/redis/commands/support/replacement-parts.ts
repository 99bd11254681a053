/**
 * The complete contents of a key, held in memory while a command copies them or stores a result.
 * Large contents take several writes, of which the first one replaces the key.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import { BTree } from "../../../../core/base/b-tree.ts";
import { bytesEqual } from "../../../../core/base/bytes.ts";
import type { Part } from "../../../../core/model/crdt/answer.ts";
import { type DataType, partPath } from "../../../../core/model/crdt/data-type.ts";
import type { MutationStep } from "../../../../core/model/crdt/mutation.ts";
import type { Key } from "../../../../core/model/ring/key.ts";
import { type KeySnapshot, mutationRequest } from "../../session/key-snapshot.ts";
import type { Keyspace } from "../../session/keyspace.ts";
import { expireAtStep } from "./expiry.ts";
import { inPages, type Pages, PartPages, loaded } from "./part-pages.ts";
import type { Task } from "../../session/task.ts";

const WRITE_PARTS_MAX = 256;
const WRITE_BYTES_MAX = 1024 * 1024;

export class ReplacementParts {
  readonly #dataType: DataType;
  readonly #expiresAtMs: number;
  /** The parts of each write. Only the first write can be empty. */
  readonly #writes: Part[][] = [[]];
  size = 0;

  private constructor(dataType: DataType, expiresAtMs: number) {
    this.#dataType = dataType;
    this.#expiresAtMs = expiresAtMs;
  }

  static *of(
    dataType: DataType,
    pages: Pages,
    expiresAtMs: number = Infinity,
  ): Task<ReplacementParts> {
    const contents = new ReplacementParts(dataType, expiresAtMs);
    const writes = contents.#writes;
    let bytes = 0;
    for (const next of pages) {
      const page = yield* loaded(next);
      for (const part of page) {
        const partBytes = part[0].length + part[1].length;
        const { length } = writes.at(-1)!;
        if (length === WRITE_PARTS_MAX || (length > 0 && bytes + partBytes > WRITE_BYTES_MAX)) {
          writes.push([]);
          bytes = 0;
        }
        writes.at(-1)!.push(part);
        bytes += partBytes;
      }
      contents.size += page.length;
    }
    return contents;
  }

  /**
   * Completes the result of a whole-key query of an existing key. The contents include list
   * elements that LMOVE has claimed, because the node that was moving them may have died.
   */
  static read(keyspace: Keyspace, key: Key, snapshot: KeySnapshot): Task<ReplacementParts> {
    const dataType = snapshot.dataType!;
    const parts = snapshot.parts(dataType);
    // The size of a list does not count its claimed elements.
    const isComplete = dataType !== "list" && parts.size >= snapshot.summary.size;
    const pages = isComplete ? inPages(parts) : new PartPages(keyspace, key, dataType).all();
    return ReplacementParts.of(dataType, pages, snapshot.expiresAtMs);
  }

  /** The steps that replace a key. Once they are applied, call `writeRest`. */
  get firstSteps(): readonly MutationStep[] {
    return [{ kind: "clear" }, ...this.#stepsOf(this.#writes[0]!)];
  }

  *writeRest(keyspace: Keyspace, key: Key): Task<void> {
    for (const parts of this.#writes.slice(1)) {
      yield* keyspace.pause();
      yield* keyspace.send(mutationRequest(key, this.#dataType, this.#stepsOf(parts)));
    }
  }

  *hasSameParts(other: ReplacementParts): Task<boolean> {
    if (this.#dataType !== other.#dataType || this.size !== other.size) return false;
    const values = new BTree<Uint8Array>();
    for (const parts of this.#writes) {
      for (const [name, value] of parts) values.set(name, value);
      yield nextTurn();
    }
    for (const parts of other.#writes) {
      for (const [name, value] of parts) {
        if (!values.has(name) || !bytesEqual(values.get(name)!, value)) return false;
      }
      yield nextTurn();
    }
    return true;
  }

  /** Every write sets the expiry, because the key may expire between two of them. */
  #stepsOf(parts: readonly Part[]): readonly MutationStep[] {
    const steps = parts.map(([name, value]): MutationStep => {
      return { kind: "put", path: partPath(this.#dataType, name), value, when: "always" };
    });
    return this.#expiresAtMs === Infinity ? steps : [...steps, expireAtStep(this.#expiresAtMs)];
  }
}
