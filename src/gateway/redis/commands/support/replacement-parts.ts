/**
 * The complete contents of a key, held in memory while a command copies them or stores a result.
 * Large contents take several writes, of which the first one replaces the key.
 */
import { isTooLargeToReplace } from "../../../../client/request/large-replacement.ts";
import { BTree } from "../../../../core/base/b-tree.ts";
import { bytesEqual } from "../../../../core/base/bytes.ts";
import type { Part } from "../../../../core/model/crdt/part.ts";
import type { DataType } from "../../../../core/model/crdt/data-type.ts";
import type { Key } from "../../../../core/model/keys/key.ts";
import { inPages, loaded, type Pages, PartPages } from "./part-pages.ts";
import { pause, type Task } from "../../tasks/task.ts";
import { CLEAR, CLEAR_IF_UNCHANGED } from "../../../../core/commands/keys.ts";
import type { DataSession } from "../../session/data-session.ts";
import type { FoundRows, PartsWrite } from "../../../../core/commands/signatures.ts";
import { redisKey } from "../../session/redis-key.ts";

const WRITE_PARTS_MAX = 256;
const WRITE_BYTES_MAX = 1024 * 1024;
const EVENT_CLASSES = { text: "$", set: "s", "sorted-set": "z", list: "l" } as const;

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
        writes.at(-1)!.push([part[0], part[1]]);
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
  static read(
    session: DataSession,
    key: Key,
    { summary, parts, cursor }: FoundRows,
  ): Task<ReplacementParts> {
    const dataType = summary.dataType!;
    const pages = cursor === 0 ? inPages(parts) : new PartPages(session, key, dataType).all();
    return ReplacementParts.of(dataType, pages, summary.expiresAtMs);
  }

  /** Replaces the key. Returns false, and writes nothing, if it does not meet the condition. */
  *write(
    session: DataSession,
    key: Key,
    condition: Pick<PartsWrite, "ifExists" | "ifHistory"> = {},
  ): Task<boolean> {
    const pages = new PartPages(session, key, this.#dataType);
    // Every write sets the expiry, because the key may expire between two of them.
    const expiresAtMs = this.#expiresAtMs === Infinity ? undefined : this.#expiresAtMs;
    try {
      const first = { mode: "replace", parts: this.#writes[0]!, expiresAtMs } as const;
      if (!(yield* pages.store({ ...first, ...condition })).isStored) return false;
    } catch (error) {
      if (!isTooLargeToReplace(error)) throw error;
      const history = condition.ifHistory;
      if (history === undefined) yield* session.keyspace.send(key, CLEAR, undefined);
      else yield* session.keyspace.send(key, CLEAR_IF_UNCHANGED, { history, onlyExpires: false });
      // If the key has changed, it has not been deleted, and the write fails its condition.
      return yield* this.write(session, key, history ? { ifExists: false } : condition);
    }
    for (const parts of this.#writes.slice(1)) {
      yield* pages.store({ mode: "put", parts, expiresAtMs });
    }
    return true;
  }

  *hasSameParts(other: ReplacementParts): Task<boolean> {
    if (this.#dataType !== other.#dataType || this.size !== other.size) return false;
    const values = new BTree<Uint8Array>();
    for (const parts of this.#writes) {
      for (const [name, value] of parts) values.set(name, value);
      yield* pause();
    }
    for (const parts of other.#writes) {
      for (const [name, value] of parts) {
        if (!values.has(name) || !bytesEqual(values.get(name)!, value)) return false;
      }
      yield* pause();
    }
    return true;
  }
}

/** Replaces a key of any type with the parts, or deletes it if there are none. Counts them. */
export function* storeResult(
  session: DataSession,
  arg: Uint8Array,
  dataType: "text" | "set" | "sorted-set" | "list",
  parts: Pages,
  event: string,
): Task<number> {
  const key = redisKey(session.bucket, arg);
  const contents = yield* ReplacementParts.of(dataType, parts);
  if (contents.size === 0) yield* session.keyspace.send(key, CLEAR, undefined);
  else {
    yield* contents.write(session, key);
    session.notify(EVENT_CLASSES[dataType], event, key);
  }
  return contents.size;
}
