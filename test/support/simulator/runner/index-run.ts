/**
 * Adds secondary indexes to a run of any kind, for `npm run sim -- --indexes`. The clients then
 * write JSON documents, and readers page through the indexes with the production `IndexPage`.
 *
 *     byRank   declared from the start
 *     byTags   on an array; added and removed again and again, so that queries meet its backfill
 *     byName   unique, only if linearizable: in a group, or within the first part of tuple keys
 */
import type { Random } from "#src/core/base/random.ts";
import { utf8Encode } from "#src/core/base/utf8.ts";
import type { BucketSettings } from "#src/core/model/buckets/catalogue.ts";
import { PARTITION_KEY_PATH } from "#src/core/model/buckets/index-definition.ts";
import { encodeEntry } from "#src/core/model/buckets/index-entry.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { formatUserKey } from "#src/core/model/keys/tuple.ts";
import { IndexPage, type IndexSelection } from "#src/core/protocol/index-page.ts";
import type { SimulatedBucket } from "#src/sim/cluster/settings.ts";
import type { Client } from "#src/sim/cluster/client.ts";
import { FIELD_VALUES, type IndexQueryRecord } from "#src/sim/cluster/index-history.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import type { RunOptions } from "./swarm.ts";
import type { WorkloadOptions } from "./workload-options.ts";

const KEYS_MIN = 8;
const TAGS = { byTags: { paths: ["tags"] } };
const FIELDS = ["rank", "tags"] as const;
const PAGE_LIMITS = [1, 2, 3, 100];
const MS_MEAN = { response: 2, retry: 20, pause: 100, change: 1_500 };
const GIVE_UP_RATE = 0.05;
const SILENT_RATE = 0.2;
const REQUESTS_MAX = 600;
const FINISH_WITHIN_MS = 60_000;

/** Apply this after the other kinds of run, because it keeps the settings of the buckets. */
export function withIndexes(drawn: RunOptions): RunOptions {
  const { simulation, workload } = drawn;
  const wasGrouped = Boolean(simulation.buckets?.[workload.buckets[0]!]?.group);
  const isGrouped = wasGrouped || simulation.seed % 3 === 0 || simulation.seed % 7 === 0;
  const settingsOf = (bucket: SimulatedBucket): BucketSettings => {
    const paths = isGrouped ? ["name"] : [PARTITION_KEY_PATH, "name"];
    const hasUnique = isGrouped || (workload.firstParts !== undefined && simulation.seed % 2 > 0);
    const byName = hasUnique && bucket === "linearizable" && { byName: { paths, unique: true } };
    const indexes = { byRank: { paths: ["rank"] }, ...byName };
    return { ...simulation.buckets?.[bucket], ...(isGrouped && { group: bucket }), indexes };
  };
  const declared = Object.fromEntries(
    workload.buckets.map((bucket) => [bucket, settingsOf(bucket)]),
  );
  // With this share, a backfill of a few rows lasts for several requests.
  const config = { ...simulation.config, backgroundPercentMax: 5 };
  return {
    ...drawn,
    simulation: { ...simulation, config, buckets: { ...simulation.buckets, ...declared } },
    workload: { ...workload, hasDocuments: true, keys: Math.max(workload.keys, KEYS_MIN) },
  };
}

export class IndexClient {
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #buckets: readonly SimulatedBucket[];
  readonly #client: Client;
  #requestsLeft = REQUESTS_MAX;
  #completed = 0;

  constructor(sim: Simulation, random: Random, options: WorkloadOptions) {
    this.#sim = sim;
    this.#random = random;
    this.#buckets = [...new Set(options.buckets)];
    this.#client = sim.client("index", { bypassThrottle: true });
  }

  start(): void {
    this.#queryLater();
    this.#changeLater();
  }

  stop(): void {
    this.#requestsLeft = 0;
  }

  /** Queries each bucket once more, on the healed cluster. Returns a message if that fails. */
  finish(): readonly string[] {
    const sim = this.#sim;
    const expected = this.#completed + this.#buckets.length;
    this.#requestsLeft = Infinity;
    for (const bucket of this.#buckets) this.#query(bucket, "rank", () => {});
    const isDone = sim.runUntil(() => this.#completed >= expected, { within: FINISH_WITHIN_MS });
    this.#requestsLeft = 0;
    // A read stays open until its last replica has responded.
    const isIdle = (): boolean => sim.nodes.every((node) => sim.openRequests(node) === 0);
    sim.runUntil(isIdle, { within: FINISH_WITHIN_MS });
    return isDone ? [] : [`a query of an index did not succeed in ${FINISH_WITHIN_MS} ms`];
  }

  #after(msMean: number, action: () => void): void {
    this.#sim.after(this.#random.exponential(msMean), () => {
      if (this.#requestsLeft > 0) action();
    });
  }

  #changeLater(): void {
    this.#after(MS_MEAN.change, () => {
      const [sim, bucket] = [this.#sim, this.#random.pick(this.#buckets)];
      if (sim.phase !== "safety") return;
      const { byTags } = sim.layout.catalogue.get(bucket)!.indexes!;
      const indexes = byTags === undefined ? TAGS : { byTags: null };
      const node = this.#random.pick(sim.members);
      // A smaller cluster has one voter, whose lost disk can take an agreed layout with it.
      if (sim.isUp(node) && sim.members.length >= 3) sim.changeBucket(bucket, { indexes }, node);
      this.#changeLater();
    });
  }

  #queryLater(): void {
    this.#after(MS_MEAN.pause, () => {
      const [bucket, field] = [this.#random.pick(this.#buckets), this.#random.pick(FIELDS)];
      if (this.#sim.phase === "safety") this.#query(bucket, field, () => this.#queryLater());
    });
  }

  #query(bucket: SimulatedBucket, field: IndexQueryRecord["field"], done: () => void): void {
    const [sim, random] = [this.#sim, this.#random];
    const isFinal = sim.phase !== "safety";
    const start = isFinal || random.chance(0.5) ? 0 : random.integer(FIELD_VALUES);
    const end = isFinal || random.chance(0.5) ? FIELD_VALUES : start + 1 + random.integer(2);
    const reverse = random.chance(0.5);
    const record: IndexQueryRecord = {
      bucket,
      field,
      start,
      end,
      reverse,
      invokedAt: sim.now,
      reads: new Map(),
      pages: [],
    };
    const selection: IndexSelection = {
      bucket,
      paths: [field],
      from: encodeEntry([start]),
      to: encodeEntry([end]),
      reverse,
      isLinearizable: bucket === "linearizable",
      partitionOf: undefined,
      r: "quorum",
      region: "",
    };
    const limit = random.pick(PAGE_LIMITS);
    const readPage = (after: string | undefined): void => {
      const page = new IndexPage(sim.layout, selection, after, limit);
      const retry = (): void => {
        // A query of the missing index waits for a while, and so can meet its backfill.
        if (sim.phase === "safety" && random.chance(GIVE_UP_RATE)) return done();
        this.#after(MS_MEAN.retry, () => readPage(after));
      };
      this.#ask(page, sim.now, [...page.members], retry, () => {
        this.#readKeys(page, record, retry, (next) => {
          if (next !== undefined) return readPage(next);
          this.#completed++;
          sim.reportIndexQuery(record);
          done();
        });
      });
    };
    readPage(undefined);
  }

  /** Reads one member at a time, and stops as soon as the page has its quorums. */
  #ask(
    page: IndexPage,
    startedAt: number,
    members: NodeId[],
    retry: () => void,
    done: () => void,
  ): void {
    const [sim, random] = [this.#sim, this.#random];
    const [member] = members.splice(random.integer(Math.max(1, members.length)), 1);
    if (member === undefined) return retry();
    const isSilent = sim.phase === "safety" && random.chance(SILENT_RATE);
    const result = isSilent ? undefined : sim.node(member).readIndex(page.query);
    if (result !== undefined) page.add(member, result, sim.now - startedAt);
    if (page.isCovered) return done();
    this.#after(MS_MEAN.response, () => this.#ask(page, startedAt, members, retry, done));
  }

  #readKeys(
    page: IndexPage,
    record: IndexQueryRecord,
    retry: () => void,
    done: (next: string | undefined) => void,
  ): void {
    const { keys, next } = page.candidates();
    const values = new Map<Key, string | undefined>();
    const readFrom = (at: number): void => {
      const key = keys[at];
      if (key === undefined) {
        addPage(record, page, values);
        return done(next);
      }
      if (this.#requestsLeft-- <= 0) return;
      const bucket = record.bucket as SimulatedBucket;
      const node = this.#random.pick(this.#sim.members);
      const r = bucket === "linearizable" ? "default" : "quorum";
      const read = this.#client.get(formatUserKey(key), { bucket, node, r, retries: 2 });
      const onDone = (): void => {
        const { status, code, returned = [] } = read.entry;
        if (status !== "ok" && code !== "WRONG_TYPE") return retry();
        values.set(key, returned[0]);
        readFrom(at + 1);
      };
      if (read.isDone) onDone();
      else read.onDone = onDone;
    };
    readFrom(0);
  }
}

function addPage(
  { reads, pages }: IndexQueryRecord,
  page: IndexPage,
  values: ReadonlyMap<Key, string | undefined>,
): void {
  const { next } = page.candidates();
  const matches = [...values].flatMap(([key, value]) => {
    reads.set(key, [...(reads.get(key) ?? []), value]);
    const position = value === undefined ? value : page.positionOf(key, utf8Encode(value), next);
    return position === undefined ? [] : [{ key, value: value!, position }];
  });
  pages.push(matches.sort((one, other) => page.compare(one.position, other.position)));
}
