/**
 * Copies the journal into the segments of one chain, in the background.
 *
 * A segment is written every second, or less often while nothing changes. It has whole entries and
 * the cursor after them, so a later process continues exactly where the last segment ends.
 */
import {
  formatCursor,
  JournalReader,
  type JournalBatch,
} from "../../client/journal/journal-reader.ts";
import type { RowBackend } from "../../client/scan/row-backend.ts";
import { bytesEqual } from "../../core/base/bytes.ts";
import {
  countMissingNodes,
  incompleteBuckets,
  type MissingEntries,
  type WeakQuorum,
  weakQuorumsOf,
} from "../../core/feed/incomplete-buckets.ts";
import { latestTimeOf, SettlingLogs } from "../../core/feed/settling-logs.ts";
import { digestOf } from "../../core/model/causality/record-codec.ts";
import { CONSUMERS_BUCKET } from "../../core/model/buckets/catalogue.ts";
import { bucketOf } from "../../core/model/keys/key.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { Copyset } from "../../core/model/ring/copysets.ts";
import { BACKUP_CONSUMER, backupJournalOf, REGISTER_CONSUMER } from "../../core/journal/reads.ts";
import { BackupError } from "../storage/backup-error.ts";
import type { Archive } from "./archive.ts";
import { bucketsIn } from "./base-scan.ts";
import { LEASE_MS, readHeader, type JournalSegmentHeader, segmentName } from "./chains.ts";
import type { JournalTime, Manifest } from "./manifest.ts";
import type { ArchivedRow } from "./object-codec.ts";

/** The journal has lost entries, so the chain cannot continue. */
export class JournalGapError extends BackupError {
  constructor() {
    const problem = "the journal has lost entries that the backup had not read yet";
    super("unavailable", problem, "check gramme status and the speed of the backup's storage");
  }
}

export interface RecorderOptions {
  readonly chain: number;
  /** The last segment that the chain already has, or 0. */
  readonly segment: number;
  /** Called when the members change that keep the journal from advancing. */
  readonly onWait?: ((members: readonly NodeId[]) => void) | undefined;
}

interface Request {
  readonly time: number;
  readonly waitMsMax: number;
  readonly resolve: (header: JournalSegmentHeader) => void;
}

const SEGMENT_BYTES: number = 4 * 1024 * 1024;
const SEGMENT_MS = 1_000;
const IDLE_SEGMENT_MS = 5_000;
const OFFSET_SEGMENTS = 4;
const SETTLE_POLL_MS = 50;
const EMPTY_HEADER = { time: 0, aheadUs: 0, buckets: [], weakQuorums: [], holes: [], unread: [] };

export class JournalRecorder implements AsyncDisposable {
  readonly chain: number;
  /** The last durable segment. */
  segment: number;
  /** Once this is true, the nodes are told how far the archive reaches. */
  isReporting = false;
  /** The holes of the segments since the start of the latest base backup, which clears them. */
  holes: readonly MissingEntries[] = [];
  readonly #backend: RowBackend;
  readonly #archive: Archive;
  readonly #reader: JournalReader;
  readonly #options: RecorderOptions;
  readonly #ended: AbortController = new AbortController();
  readonly #running: Promise<never>;
  readonly #requests: Set<Request> = new Set();
  /** The rows of the next segment, by key and digest. Each replica delivers the same record. */
  #rows: Map<string, Required<ArchivedRow>> = new Map();
  #bytes = 0;
  readonly #newHoles: MissingEntries[] = [];
  /** That of the last durable segment. */
  #unread: readonly MissingEntries[] = [];
  #writtenAt: number = performance.now();
  #writtenBuckets = "";
  /** The highest clock offset that was seen during each of the latest segments. */
  #offsets: number[] = [-Infinity];
  #waitsFor = "";
  #waitsSince = Infinity;
  /** See `JournalSegmentHeader`. */
  #correctedTime: number | undefined = undefined;

  static async start(
    backend: RowBackend,
    archive: Archive,
    options: RecorderOptions,
  ): Promise<JournalRecorder> {
    const { chain, segment } = options;
    const last = segment > 0 ? await readHeader(archive, chain, segment) : undefined;
    const [journal, cursor] = [backupJournalOf(archive.source.bucket), last?.cursor];
    const reader = await JournalReader.open(backend, { journal, leaseMs: LEASE_MS, cursor });
    try {
      // The first segment has only a cursor, so that even the shortest backup can be resumed.
      const header = { ...EMPTY_HEADER, cursor: formatCursor(reader.start) };
      if (segment === 0) await archive.write(segmentName(chain, 1), { header, rows: [] });
    } catch (error) {
      reader.close();
      throw error;
    }
    return new JournalRecorder(
      backend,
      archive,
      reader,
      { ...options, segment: segment || 1 },
      last,
    );
  }

  private constructor(
    backend: RowBackend,
    archive: Archive,
    reader: JournalReader,
    options: RecorderOptions,
    last: JournalSegmentHeader | undefined,
  ) {
    this.#correctedTime = last?.correctedTime;
    this.chain = options.chain;
    this.segment = options.segment;
    this.#backend = backend;
    this.#archive = archive;
    this.#reader = reader;
    this.#options = options;
    this.#running = this.#run();
    this.#running.catch((error: unknown) => this.#ended.abort(error));
  }

  /** It is aborted with the error that has ended the recording. */
  get signal(): AbortSignal {
    return this.#ended.signal;
  }

  get copysets(): readonly Copyset[] | undefined {
    return this.#reader.copysets;
  }

  /** Returns the buckets that are incomplete in the last segment, if a scan lacks so many nodes. */
  incompleteBuckets(unreadNodes: number): string[] {
    const missingNodes = countMissingNodes([...this.holes, ...this.#unread], Infinity);
    return incompleteBuckets(this.#weakQuorums(), Math.max(missingNodes, unreadNodes));
  }

  /** Whether a new base would complete a bucket that is incomplete in the latest one, or since. */
  canComplete(base: Manifest): boolean {
    const lasting = incompleteBuckets(
      this.#weakQuorums(),
      countMissingNodes(this.#unread, Infinity),
    );
    const incomplete = [...base.incompleteBuckets, ...this.incompleteBuckets(0)];
    return incomplete.some((bucket) => !lasting.includes(bucket));
  }

  /** Makes the nodes expect a continuous backup, so that they notice if it never gets a base. */
  register(): void {
    this.#reader.report(BACKUP_CONSUMER, REGISTER_CONSUMER);
  }

  /** Returns a cluster time after everything that a reachable member has stored so far. */
  async now(): Promise<number> {
    return latestTimeOf(await this.#reader.readNow());
  }

  /**
   * Archives every commit that a scan may have seen, and returns the end of its base. That is
   * undefined after a wait of `waitMsMax`. A resumed base does not know its earlier holes.
   */
  async archiveAfterScan(isResumed: boolean, waitMsMax: number): Promise<JournalTime | undefined> {
    const results = await this.#reader.readNow();
    let time = latestTimeOf(results);
    let reached = await this.archiveUntil(time, waitMsMax);
    const lacksMember = [...results.values()].some((each) => each?.isKept !== true);
    const lacksEntries = isResumed || lacksMember || this.holes.length + reached.unread.length > 0;
    // Rule X16: The scan may have seen a part of a commit that only a missing journal has so far.
    if (lacksEntries && reached.time >= time) {
      time = await this.#awaitSettledLogs(waitMsMax);
      if (time < Infinity) reached = await this.archiveUntil(time, waitMsMax);
    }
    if (reached.time < time) return undefined;
    return { time: Math.max(time, reached.correctedTime ?? 0), aheadUs: reached.aheadUs };
  }

  /**
   * Writes a segment that reaches `time`, and returns its header. The segment ends earlier if the
   * journal has waited `waitMsMax` for unreachable members.
   */
  archiveUntil(time: number, waitMsMax: number = Infinity): Promise<JournalSegmentHeader> {
    const written = new Promise<JournalSegmentHeader>((resolve) => {
      this.#requests.add({ time, waitMsMax, resolve });
    });
    return Promise.race([written, this.#running]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#ended.abort();
    this.#reader.close();
    await this.#running.catch(() => {});
  }

  /** Returns the time of `SettlingLogs`, or Infinity after a wait of `waitMsMax`. */
  async #awaitSettledLogs(waitMsMax: number): Promise<number> {
    const logs = new SettlingLogs();
    for (const until = performance.now() + waitMsMax; ; await this.#reader.pause(SETTLE_POLL_MS)) {
      const time = logs.update(await this.#reader.readNow());
      if (time !== undefined || performance.now() >= until) return time ?? Infinity;
    }
  }

  async #run(): Promise<never> {
    for (;;) {
      const batch = await this.#reader.next();
      this.signal.throwIfAborted();
      if (batch.hasGap) throw new JournalGapError();
      this.#add(batch);
      const now = performance.now();
      this.#noteWait(batch.waitsFor, now);
      const answered = [...this.#requests].filter(({ time, waitMsMax }) => {
        return batch.time >= time || now - this.#waitsSince >= waitMsMax;
      });
      const buckets = bucketsIn(this.#archive, this.#backend.layout());
      const hasNews = this.#bytes > 0 || JSON.stringify(buckets) !== this.#writtenBuckets;
      const isDue = now - this.#writtenAt >= (hasNews ? SEGMENT_MS : IDLE_SEGMENT_MS);
      if (!isDue && this.#bytes < SEGMENT_BYTES && answered.length === 0) continue;
      const header = {
        time: batch.time,
        aheadUs: Math.max(...this.#offsets),
        cursor: batch.cursor,
        buckets,
        weakQuorums: this.#weakQuorums(),
        holes: this.#newHoles.splice(0),
        unread: batch.unread,
        correctedTime: this.#correctedTime,
      };
      await this.#write(header);
      for (const request of answered) {
        this.#requests.delete(request);
        request.resolve(header);
      }
    }
  }

  #weakQuorums(): readonly WeakQuorum[] {
    if (this.#archive.source.bucket !== undefined) return [];
    const levels = new Set(this.#reader.writeLevels.values());
    return [...levels].flatMap((w) => weakQuorumsOf(this.#backend.layout(), w));
  }

  #add({ entries, aheadUs, holes }: JournalBatch): void {
    this.#newHoles.push(...holes);
    // A delayed response can only lower the measured offset, so the highest one is the best.
    this.#offsets[0] = Math.max(this.#offsets[0]!, aheadUs);
    for (const { time: written, correctedTime, commit, rows } of entries) {
      // A correction must not move a commit behind a later one, which may depend on it.
      const time = Math.max(correctedTime ?? written, (commit && this.#correctedTime) ?? 0);
      if (commit !== undefined && correctedTime !== undefined) this.#correctedTime = time;
      for (const { key, record } of rows) {
        // A restore leaves the cursors of consumers alone, and they change every second.
        if (bucketOf(key) === CONSUMERS_BUCKET) continue;
        const { high, low } = digestOf(record);
        let id = `${high} ${low} ${key}`;
        // A digest covers only the dots of a record, so the bytes are compared too.
        while (!bytesEqual(this.#rows.get(id)?.record ?? record, record)) id = `+${id}`;
        const known = this.#rows.get(id);
        if (known !== undefined && known.time <= time) continue;
        this.#rows.set(id, { key, record, time });
        this.#bytes += key.length + record.length;
      }
    }
  }

  #noteWait(members: readonly NodeId[], now: number): void {
    this.#waitsSince = members.length === 0 ? Infinity : Math.min(this.#waitsSince, now);
    if (members.join() !== this.#waitsFor) this.#options.onWait?.(members);
    this.#waitsFor = members.join();
  }

  async #write(header: JournalSegmentHeader): Promise<void> {
    const rows = [...this.#rows.values()];
    this.#rows = new Map();
    this.#bytes = 0;
    this.#offsets = [-Infinity, ...this.#offsets].slice(0, OFFSET_SEGMENTS);
    this.#writtenAt = performance.now();
    this.#writtenBuckets = JSON.stringify(header.buckets);
    await this.#archive.write(segmentName(this.chain, this.segment + 1), { header, rows });
    this.segment++;
    this.#unread = header.unread;
    this.holes = this.holes.concat(header.holes);
    if (this.isReporting) this.#reader.report(BACKUP_CONSUMER, header.time);
  }
}
