/**
 * An in-memory `RowBackend` for scan tests. It has five nodes, three of which own every key. Hints
 * may be delivered between any two responses.
 */
import assert from "node:assert/strict";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { Random } from "../../core/base/random.ts";
import { type CallFailure, unavailable } from "../../core/retry/call-outcome.ts";
import { EMPTY_CONTEXT } from "../../core/model/causality/context.ts";
import { encodeRecord } from "../../core/model/causality/record-codec.ts";
import {
  deleteDelta,
  putDelta,
  type CausalRecord,
  REGISTER,
} from "../../core/model/causality/record.ts";
import type { Key } from "../../core/model/keys/key.ts";
import { Layout } from "../../core/model/ring/layout.ts";
import { type NodeId, nodeId } from "../../core/model/node-id.ts";
import { binaryToBytes, bytesToBinary } from "../../core/base/utf8.ts";
import { listRows } from "../../core/storage/list-rows.ts";
import type { BulkResponse, BulkRequestBody } from "../../core/wire/bulk-codec.ts";
import type { RowBackend } from "./row-backend.ts";

const IDS = ["a", "b", "c", "d", "e"];
export const OWNERS: readonly NodeId[] = IDS.slice(0, 3).map(nodeId);
export const OTHERS: readonly NodeId[] = IDS.slice(3).map(nodeId);
const PARTITIONS = 16;

type Rows = Map<Key, CausalRecord>;

interface StoredHint {
  readonly target: NodeId;
  readonly record: CausalRecord;
}

export class FakeRows implements RowBackend {
  readonly down: Set<NodeId> = new Set();
  readonly requests: BulkRequestBody[] = [];
  listedCount = 0;
  readonly #sliceRows: number;
  readonly #own: ReadonlyMap<NodeId, Rows> = new Map(OWNERS.map((id) => [id, new Map()]));
  readonly #hints: ReadonlyMap<NodeId, Map<Key, StoredHint>> = new Map(
    OTHERS.map((id) => [id, new Map()]),
  );
  readonly #layout: Layout = new Layout({
    epoch: 1,
    clusterId: "told",
    strategy: "by-hand",
    replicas: OWNERS.length,
    partitionCount: PARTITIONS,
    nodes: IDS.map((id) => ({ id: nodeId(id), address: `${id}:1`, weight: 1, zone: "" })),
    ownerIndexes: Uint16Array.from(Array.from({ length: PARTITIONS }, () => [0, 1, 2]).flat()),
  });
  readonly #random: Random | undefined;
  #dots = 0;

  constructor(random?: Random, sliceRows = 3) {
    this.#sliceRows = sliceRows;
    this.#random = random;
  }

  layout(): Layout {
    return this.#layout;
  }

  /**
   * Writes a key to the replicas in `at`, and stores a hint on a fallback for each of `hintFor`.
   */
  put(
    key: Key,
    at: readonly NodeId[],
    hintFor: readonly StoredHint["target"][] = [],
  ): CausalRecord {
    const dot = { high: 1, low: 1, epoch: 1, n: ++this.#dots, kind: REGISTER, path: "" };
    const record = putDelta(EMPTY_CONTEXT, { ...dot, payload: EMPTY_BYTES });
    this.#write(key, record, at, hintFor);
    return record;
  }

  delete(
    key: Key,
    { context }: CausalRecord,
    at: readonly NodeId[],
    hintFor: readonly NodeId[],
  ): void {
    this.#write(key, deleteDelta(context), at, hintFor);
  }

  async copy(node: NodeId, request: BulkRequestBody): Promise<BulkResponse | CallFailure> {
    assert.ok(request.kind === "keys-request");
    this.requests.push(request);
    if (this.#random?.chance(0.3) === true) this.#deliverOne();
    if (this.down.has(node)) return unavailable(`${node} is down`);
    const stored = request.isHinted ? this.#hints.get(node)! : this.#own.get(node)!;
    const all = [...stored.keys()].sort();
    const range = (partition: number, from: string, to: string, _: boolean, count: number) =>
      all
        .filter((key) => key >= from && key < to && this.#layout.partitioner.of(key) === partition)
        .slice(0, count)
        .map((key) => ({ key, row: EMPTY_BYTES }));
    const { rows, next } = listRows(
      {
        rows: { range, keyspaces: () => new Map() },
        open: (each) => each,
        isMisplaced: () => false,
        isTimeUp: () => false,
      },
      { ...request, limit: Math.min(request.limit, this.#sliceRows) },
      bytesToBinary(request.position),
    );
    const records = rows.map(({ key }) => {
      const row = stored.get(key)!;
      return { key, record: encodeRecord("record" in row ? row.record : row) };
    });
    this.listedCount += records.length;
    return { kind: "rows-response", id: 1, next: binaryToBytes(next), damaged: [], records };
  }

  #write(key: Key, delta: CausalRecord, at: readonly NodeId[], hintFor: readonly NodeId[]): void {
    for (const owner of at) this.#join(owner, key, delta);
    for (const [index, target] of hintFor.entries()) {
      const hints = this.#hints.get(OTHERS[index]!)!;
      const before = hints.get(key);
      // An existing hint for a different target is delivered first.
      const isSame = before?.target === target;
      if (before !== undefined && !isSame) this.#join(before.target, key, before.record);
      hints.set(key, { target, record: isSame ? before.record.join(delta) : delta });
    }
  }

  #join(owner: NodeId, key: Key, delta: CausalRecord): void {
    const rows = this.#own.get(owner)!;
    rows.set(key, rows.get(key)?.join(delta) ?? delta);
  }

  #deliverOne(): void {
    for (const [node, hints] of this.#hints) {
      if (this.down.has(node)) continue;
      for (const [key, { target, record }] of hints) {
        if (this.down.has(target)) continue;
        this.#join(target, key, record);
        hints.delete(key);
        return;
      }
    }
  }
}
