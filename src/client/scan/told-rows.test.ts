/**
 * Five nodes in memory of which three own every key, and what they tell of their rows: for the
 * tests of who asks. Between any two answers writes that were kept for others may go home.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { Random } from "../../core/base/random.ts";
import { type DoorFailed, unavailable } from "../../core/retry/door-outcome.ts";
import { EMPTY_CONTEXT } from "../../core/model/causality/context.ts";
import { decodeRecord, encodeRecord } from "../../core/model/causality/record-codec.ts";
import { deleteDelta, putDelta, type Record, REGISTER } from "../../core/model/causality/record.ts";
import type { Key } from "../../core/model/ring/key.ts";
import { Layout } from "../../core/model/ring/layout.ts";
import { type NodeId, nodeId } from "../../core/model/ring/node-id.ts";
import type { CopyAnswer, CopyQuestion, KeyRecord } from "../../core/wire/copy-codec.ts";
import type { RowDoor } from "./row-door.ts";

const IDS = ["a", "b", "c", "d", "e"];
export const OWNERS: readonly NodeId[] = IDS.slice(0, 3).map(nodeId);
export const OTHERS: readonly NodeId[] = IDS.slice(3).map(nodeId);
const PARTITIONS = 16;
const SLICE_ROWS = 3;

type Rows = Map<Key, Record>;

interface Kept {
  readonly target: NodeId;
  readonly record: Record;
}

export class ToldRows implements RowDoor {
  readonly away: Set<NodeId> = new Set();
  readonly asked: CopyQuestion[] = [];
  readonly #own: ReadonlyMap<NodeId, Rows> = new Map(OWNERS.map((id) => [id, new Map()]));
  readonly #kept: ReadonlyMap<NodeId, Map<Key, Kept>> = new Map(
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

  constructor(random?: Random) {
    this.#random = random;
  }

  layout(): Layout {
    return this.#layout;
  }

  /** At these owners, and at others in place of the owners beside them. */
  put(key: Key, at: readonly NodeId[], keptFor: readonly Kept["target"][] = []): Record {
    const dot = { high: 1, low: 1, epoch: 1, n: ++this.#dots, kind: REGISTER, path: "" };
    const record = putDelta(EMPTY_CONTEXT, { ...dot, payload: EMPTY_BYTES });
    this.#write(key, record, at, keptFor);
    return record;
  }

  delete(key: Key, { context }: Record, at: readonly NodeId[], keptFor: readonly NodeId[]): void {
    this.#write(key, deleteDelta(context), at, keptFor);
  }

  async copy(node: NodeId, question: CopyQuestion): Promise<CopyAnswer | DoorFailed> {
    assert.ok(question.kind === "keys-ask");
    this.asked.push(question);
    if (this.#random?.chance(0.3) === true) this.#deliverOne();
    if (this.away.has(node)) return unavailable(`${node} is away`);
    const { isKept, partition, under, position } = question;
    const records: KeyRecord[] = [];
    const rows = isKept ? this.#kept.get(node)! : this.#own.get(node)!;
    const from = position.length === 0 ? "" : new ByteReader(position).binary();
    for (const key of [...rows.keys()].sort()) {
      const isWanted = key > from && key.startsWith(under);
      if (!isWanted || this.#layout.partitioner.of(key) !== partition) continue;
      const row = rows.get(key)!;
      records.push({ key, record: encodeRecord("record" in row ? row.record : row) });
    }
    const slice = records.slice(0, SLICE_ROWS);
    const isLast = slice.length === records.length;
    const next = isLast ? EMPTY_BYTES : positionOf(slice.at(-1)!.key);
    return { kind: "rows-told", id: 1, next, damaged: [], records: slice };
  }

  #write(key: Key, delta: Record, at: readonly NodeId[], keptFor: readonly NodeId[]): void {
    for (const owner of at) this.#join(owner, key, delta);
    for (const [index, target] of keptFor.entries()) {
      const kept = this.#kept.get(OTHERS[index]!)!;
      const before = kept.get(key);
      // One that is for somebody else has gone home by now.
      const isSame = before?.target === target;
      if (before !== undefined && !isSame) this.#join(before.target, key, before.record);
      kept.set(key, { target, record: isSame ? before.record.join(delta) : delta });
    }
  }

  #join(owner: NodeId, key: Key, delta: Record): void {
    const rows = this.#own.get(owner)!;
    rows.set(key, rows.get(key)?.join(delta) ?? delta);
  }

  #deliverOne(): void {
    for (const [node, kept] of this.#kept) {
      if (this.away.has(node)) continue;
      for (const [key, { target, record }] of kept) {
        if (this.away.has(target)) continue;
        this.#join(target, key, record);
        kept.delete(key);
        return;
      }
    }
  }
}

function positionOf(key: Key): Uint8Array {
  const writer = new ByteWriter();
  writer.binary(key);
  return writer.finish();
}

test("told rows: what was put at an owner is told by it alone", async () => {
  const rows = new ToldRows();
  const key = "b/k" as Key;
  rows.put(key, [OWNERS[0]!]);
  const partition = rows.layout().partitioner.of(key);
  const question = { kind: "keys-ask", epoch: 1, isKept: false, partition } as const;
  for (const [index, owner] of OWNERS.entries()) {
    const told = await rows.copy(owner, { ...question, position: EMPTY_BYTES, under: "b/" });
    assert.ok(told.kind === "rows-told");
    assert.equal(told.records.length, index === 0 ? 1 : 0);
    for (const { record } of told.records) assert.notEqual(decodeRecord(record), undefined);
  }
});
