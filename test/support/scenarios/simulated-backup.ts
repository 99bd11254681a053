/** Reads the journals of a simulated cluster, and loads each moment as `gramme restore` does. */
import assert from "node:assert/strict";
import { Archive } from "#src/backup/archive/archive.ts";
import { manifestName, packName, segmentName } from "#src/backup/archive/chains.ts";
import type { Manifest } from "#src/backup/archive/manifest.ts";
import type { ArchivedRow } from "#src/backup/archive/object-codec.ts";
import { Snapshot, type SnapshotOptions } from "#src/backup/archive/snapshot.ts";
import type { ObjectStore } from "#src/backup/storage/object-store.ts";
import { bytesToBinary, utf8Decode } from "#src/core/base/utf8.ts";
import { JournalMerge, type PlannedRead } from "#src/core/feed/journal-merge.ts";
import { backupJournalOf, FROM_NOW } from "#src/core/journal/reads.ts";
import { siblingsOf } from "#src/core/model/causality/register.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";

/** The live keys of a snapshot. Siblings are joined by commas. */
export type Values = ReadonlyMap<Key, string>;

export const BACKUP_LEASE_MS = 600_000;
const BASE = { chain: 1, segment: 1 };

export function memoryArchive(): Promise<Archive> {
  const objects = new Map<string, Uint8Array>();
  const store: ObjectStore = {
    location: "memory",
    list: async () => [...objects.keys()].sort(),
    get: async (name) => objects.get(name),
    create: async (name, bytes) => !objects.has(name) && objects.set(name, bytes).has(name),
    delete: async (name) => void objects.delete(name),
  };
  return Archive.openOrCreate(store, { clusterId: "shop" });
}

/** Returns an archive whose base ends at the moment 0. A row's time is in milliseconds. */
export async function archiveOf(
  base: readonly ArchivedRow[],
  journal: readonly Required<ArchivedRow>[] = [],
  fields: Partial<Manifest> = {},
): Promise<Archive> {
  const archive = await memoryArchive();
  const progress = { startedAt: "", partitions: [], damagedRows: [] };
  const cluster = { epoch: 1, strategy: "", replicas: 3, partitions: 1, nodes: [] };
  const source = { program: "", finishedAt: "", cluster, buckets: [], owners: "all" };
  const counts = { packs: 1, lastSegment: 1, incompleteBuckets: [], end: { time: 0, aheadUs: 0 } };
  const rows = journal.map((row) => ({ ...row, time: row.time * 1_000 }));
  const time = Math.max(0, ...rows.map((row) => row.time));
  const lists = { buckets: [], weakQuorums: [], holes: [], unread: [] };
  await archive.write(packName(BASE, 1), { header: progress, rows: base });
  await archive.write(segmentName(1, 1), {
    header: { time, aheadUs: 0, cursor: "", ...lists },
    rows,
  });
  const header = { ...progress, ...source, ...counts, ...fields };
  await archive.write(manifestName(BASE), { header, rows: [] });
  return archive;
}

export async function valuesIn(archive: Archive, options: SnapshotOptions = {}): Promise<Values> {
  await using snapshot = await Snapshot.load(archive, options);
  const values = new Map<Key, string>();
  for await (const { key, record } of snapshot.keys()) {
    const siblings = siblingsOf(record, 0).map(({ value }) => utf8Decode(value));
    if (siblings.length > 0) values.set(key, siblings.join());
  }
  return values;
}

/** A continuous backup of a cluster that has no keys yet. It fails at a gap. */
export class SimulatedBackup {
  /** The first copy of each row that has been read, with its cluster time. */
  readonly rows: Map<string, Required<ArchivedRow>> = new Map();
  readonly #sim: Simulation;
  readonly #journal: string;
  readonly #merge: JournalMerge;

  constructor(sim: Simulation, bucket?: string) {
    this.#sim = sim;
    this.#journal = backupJournalOf(bucket);
    const now = { author: "", after: FROM_NOW, bytesMax: 0 } as const;
    const results = new Map(sim.members.map((node) => [node, this.#read({ node, ...now })]));
    this.#merge = new JournalMerge(JournalMerge.positionNow(this.#journal, results, false)!);
  }

  /** Reads each member once, except for the one that the backup does not reach. */
  poll(unreachable?: string): void {
    const { members, layout } = this.#sim;
    for (const read of this.#merge.plan(members, layout.removed)) {
      this.#merge.onResult(read, read.node === unreachable ? undefined : this.#read(read), true);
    }
    const { entries, hasGap } = this.#merge.take(true);
    assert.ok(!hasGap, "the journal has a gap");
    for (const { time, rows } of entries) {
      for (const { key, record } of rows) {
        const id = `${key} ${bytesToBinary(record)}`;
        if (time < (this.rows.get(id)?.time ?? Infinity)) this.rows.set(id, { key, record, time });
      }
    }
  }

  /** Runs the cluster until the backup has all entries so far. */
  catchUp(unreachable?: string): void {
    const until = this.#sim.node(this.#sim.members.find((id) => this.#sim.isUp(id))!).clockMs;
    for (let polls = 0; this.#merge.time < (until + 1_000) * 1_000; polls++) {
      assert.ok(polls < 100, "the backup does not advance");
      this.poll(unreachable);
      this.#sim.runFor(500);
    }
  }

  /** Returns what a restore finds after each entry. */
  async moments(options: SnapshotOptions = {}): Promise<readonly Values[]> {
    const rows = [...this.rows.values()];
    const times = [...new Set(rows.map(({ time }) => time))].sort((left, right) => left - right);
    // Each entry gets a millisecond of its own, because that is the unit of a moment.
    const archive = await archiveOf(
      [],
      rows.map((row) => ({ ...row, time: times.indexOf(row.time) + 1 })),
    );
    return Promise.all(times.map((_, at) => valuesIn(archive, { ...options, at: at + 1 })));
  }

  #read({ node, ...read }: PlannedRead) {
    const query = { prefix: "", leaseMs: BACKUP_LEASE_MS, consumer: "", consumerTime: 0 };
    return this.#sim.node(node).readJournal({ journal: this.#journal, ...query, ...read });
  }
}
