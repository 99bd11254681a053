/** The client API for reading a collection whose type is not known, as tools and gateways do. */
import { binaryToBytes, bytesToBinary, toBinary } from "../../../core/base/utf8.ts";
import type { Part } from "../../../core/model/crdt/part.ts";
import { type DataType, TYPE_NAMES } from "../../../core/model/crdt/data-type.ts";
import { scoreOf } from "../../../core/model/crdt/score.ts";
import { type GetOptions, invalidOption } from "../../request/call-options.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import type { CollectionHandle } from "./collection-handle.ts";
import type { CollectionPage, PageOptions, ScoreRange } from "./page-options.ts";
import { ENTRIES, idRange, matchId } from "../../../core/model/crdt/stream-entries.ts";
import { READ_RANK_SIGNATURE } from "../../../core/commands/signatures.ts";

export type CollectionType = "map" | "set" | "sorted-set" | "list" | "stream";

/** A member of a collection. A field is present only for the types that have it. */
export interface Member {
  /** The field of a map, the member of a set or sorted set, or the ID of a stream's entry. */
  readonly name?: Uint8Array;
  /** The encoded value of a map's field or a list's element, or an entry's fields as JSON. */
  readonly value?: Uint8Array;
  /** The score in a sorted set. */
  readonly score?: number;
}

export interface MemberPage extends CollectionPage<Member> {
  /** Undefined if the key does not exist. */
  readonly type: CollectionType | undefined;
  /** The rank of the member that `find` found, counted from 0. */
  readonly rank?: number;
}

/** Reads a collection of any type as bytes. Get one from {@link Bucket.collection}. */
export class CollectionReader<Limits = unknown> {
  readonly #collection: CollectionHandle;

  constructor(collection: CollectionHandle) {
    this.#collection = collection;
  }

  /** Returns one page of members in the collection's order. Only a sorted set has scores. */
  async page(
    selector: PageOptions & ScoreRange = {},
    options?: GetOptions & Limits,
  ): Promise<MemberPage> {
    const { parts, summary, cursor } = await this.#collection.page(selector, options);
    return { ...memberPage(summary.dataType, parts), size: summary.size, cursor };
  }

  /** Returns a page with only the named member and its rank, or an empty page if it is missing. */
  async find(name: string | Uint8Array, options?: GetOptions & Limits): Promise<MemberPage> {
    if (typeof name !== "string" && !(name instanceof Uint8Array)) {
      throw invalidOption("a member or field name", "a string or a Uint8Array", name);
    }
    const binary = typeof name === "string" ? toBinary(name) : bytesToBinary(name);
    const input = { dataType: undefined, name: binary };
    const { parts, summary, rank } = await this.#collection.query(
      READ_RANK_SIGNATURE,
      input,
      options,
    );
    const { dataType, size } = summary;
    if (dataType === "stream") return this.#findEntry(binary, options);
    return {
      ...memberPage(dataType, parts),
      size,
      cursor: undefined,
      ...(rank !== undefined && { rank }),
    };
  }

  async #findEntry(text: string, options?: GetOptions & Limits): Promise<MemberPage> {
    const id = matchId(text) ?? 0n;
    const rank = await this.#collection.count(idRange(ENTRIES, 0n, id - 1n), options);
    const page = { ...(await this.page({ offset: rank, limit: 1 }, options)), cursor: undefined };
    const found = page.items[0]?.name;
    return found && matchId(bytesToBinary(found)) === id
      ? { ...page, rank }
      : { ...page, items: [] };
  }
}

function memberPage(
  dataType: DataType | undefined,
  parts: readonly Part[],
): Pick<MemberPage, "type" | "items"> {
  if (dataType === "text") {
    throw new GrammeError("WRONG_TYPE", "the key holds a value or a counter, not a collection");
  }
  const items = parts.map(([binary, value]): Member => {
    if (dataType === "list") return { value };
    const name = binaryToBytes(binary);
    if (dataType === "sorted-set") return { name, score: scoreOf(value) };
    return dataType === "set" ? { name } : { name, value };
  });
  return { type: dataType && (TYPE_NAMES[dataType] as CollectionType), items };
}
