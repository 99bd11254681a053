/**
 * `gramme import`: stores the rows of a file with concurrent puts.
 *
 * Rows are completed in the order of the file, so a checkpoint is one row number. A resumed import
 * repeats the puts after it, and two puts of one key are never concurrent, so the last row wins.
 */
import { createReadStream, statSync } from "node:fs";
import { type Command, InvalidArgumentError } from "commander";
import type { AnyBucket } from "../../client/api/buckets/any-bucket.ts";
import { OpenStoreScope } from "../../client/api/buckets.ts";
import { requestHandle } from "../../client/api/collections/collection-handle.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import { type PutOptions, checkTtl } from "../../client/request/call-options.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { isTooLargeToReplace } from "../../client/request/large-replacement.ts";
import { toFullKey } from "../../client/request/user-key.ts";
import { parseDecimal } from "../../core/base/decimal.ts";
import { NAMED_PARTS_MAX } from "../../core/commands/command.ts";
import { IMPORT_COUNTER } from "../../core/commands/numbers.ts";
import { IMPORT_PARTS } from "../../core/commands/parts.ts";
import type { Part } from "../../core/model/crdt/part.ts";
import { type RequestFlags, requestFlags } from "../kv/request-flags.ts";
import { bucketOf } from "../kv/scan.ts";
import { applyHeapPolicy } from "../node/heap-policy.ts";
import { clusterIdentity } from "../shared/cluster-identity.ts";
import { withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT, exitCodeOf } from "../shared/exit-codes.ts";
import { addExamples } from "../shared/flags.ts";
import { rejectFlags } from "../shared/ignored-input.ts";
import { formatCount, print, printJson } from "../shared/output.ts";
import { Progress } from "../shared/progress.ts";
import { waitForStopSignal } from "../shared/stop-signal.ts";
import { type Column, parseColumn } from "./csv-columns.ts";
import { type Entry, partsOfEntry, RowError } from "./entry.ts";
import { dataTypeFor } from "./members.ts";
import { csvRows, ndjsonRows, type InputRow, type RowFormat } from "./read-rows.ts";
import {
  checkIsRegular,
  Checkpoint,
  fileError,
  type FileFlags,
  fileFlags,
  isCsv,
  NO_REJECTS,
  Rejects,
  type RejectsState,
  withFileErrors,
} from "./transfer-files.ts";

interface ImportFlags
  extends Omit<RequestFlags, "w" | "pw">, Pick<PutOptions, "w" | "pw">, FileFlags, RowFormat {}

interface Counts {
  /** The number of the last completed row. */
  row: number;
  stored: number;
  expired: number;
}

interface ImportState extends Counts {
  readonly rejects: RejectsState;
}

type RowResult = "stored" | "expired" | Error;

interface PendingRow {
  readonly row: InputRow;
  /** Empty for an invalid row. */
  readonly key: string;
  readonly bytes: number;
  readonly result: RowResult | Promise<RowResult>;
}

const MIB = 2 ** 20;
/** The limit grows with each completed row, because a node is slow until its code is compiled. */
const PENDING_ROWS = { first: 16, step: 1 / 16, max: 256 };
const PENDING_BYTES_MAX = 4 * MIB;
/** These errors would reject every row alike. */
const FATAL_CODES: ReadonlySet<string> = new Set(["INVALID_REQUEST", "FORBIDDEN", "KIND_MISMATCH"]);

export function defineImport(command: Command): void {
  command.argument("<file>", "an NDJSON or CSV file, or - for stdin");
  requestFlags(command, ["write"])
    .option(
      "-k, --key <field,...>",
      "store each row under these fields; several make a tuple key (default: rows are entries)",
      (text) => text.split(","),
    )
    .option("--types <column:type,...>", "CSV columns that are number or json", parseTypes);
  addExamples(fileFlags(command, "rejected rows", "rejects"), [
    ["gramme import -b users --key email users.ndjson", ""],
    ["gramme import -b orders --key user,id --types id:number orders.csv", "use tuple keys"],
    ["gramme export -b users - | gramme import -b copy -", "copy a bucket"],
  ]);
  command.action((file: string, flags: ImportFlags) => {
    if (!isCsv(file, flags)) rejectFlags(command, ["--types"], "applies only to CSV");
    applyHeapPolicy();
    return importFile(file, checkIsRegular(command, file), flags);
  });
}

function parseTypes(list: string): readonly Column[] {
  return list.split(",").map((text) => {
    const column = parseColumn(text);
    if (column.name !== text) return column;
    throw new InvalidArgumentError("Expected a list like total:number,tags:json.");
  });
}

async function importFile(file: string, isRegular: boolean, flags: ImportFlags): Promise<void> {
  const { size = Infinity, mtimeMs } = isRegular ? withFileErrors(() => statSync(file)) : {};
  const { key, types, format } = flags;
  const rejectsPath = flags.rejects ?? (isRegular ? `${file}.rejects` : undefined);
  await withCluster(flags, async (client) => {
    const target = { ...(await clusterIdentity(client, flags)), bucket: flags.bucket };
    const identity = { ...target, size, mtimeMs, key, types, format, rejects: flags.rejects };
    const checkpoint = new Checkpoint<ImportState>(isRegular ? file : undefined, identity);
    const start = flags.resume ? checkpoint.load() : undefined;
    if (start === undefined) checkpoint.remove();
    const progress = new Progress(Math.ceil(size / MIB), "MiB");
    using rejects = new Rejects(rejectsPath, start?.rejects ?? NO_REJECTS, progress);
    const writer = new RowWriter(client, flags, rejects, start);
    // A pipe cannot be resumed, so a signal may end the process at once.
    let isStopped = false;
    if (isRegular) void waitForStopSignal().then(() => (isStopped = true));
    const chunks = chunksOf(file, (bytes) => {
      if (isStopped) throw new CommandError(EXIT.incomplete, "the import was interrupted");
      progress.advanceTo(bytes / MIB, `${writer.counts.stored} stored`);
      if (checkpoint.isDue) checkpoint.save(writer.state());
    });
    try {
      await writer.write((isCsv(file, flags) ? csvRows : ndjsonRows)(chunks, flags));
    } catch (error) {
      progress.end();
      const { row } = writer.counts;
      if (row > 0) checkpoint.saveLast(writer.state(), `stopped after row ${row}`);
      throw error;
    }
    progress.end();
    checkpoint.remove();
    report(writer.counts, rejects, flags);
  });
}

async function* chunksOf(
  file: string,
  onChunk: (bytesBefore: number) => void,
): AsyncGenerator<Uint8Array, void> {
  const stream = file === "-" ? process.stdin : createReadStream(file);
  let bytes = 0;
  try {
    for await (const chunk of stream as AsyncIterable<Uint8Array>) {
      onChunk(bytes);
      bytes += chunk.length;
      yield chunk;
    }
  } catch (error) {
    throw error instanceof Error && "syscall" in error ? fileError(error) : error;
  }
}

function report({ stored, expired }: Counts, rejects: Rejects, { json }: ImportFlags): void {
  const rejected = rejects.count;
  if (rejected > 0) process.exitCode = EXIT.incomplete;
  if (json) return printJson({ stored, expired, rejected });
  const parts = [`stored ${formatCount(stored, "row")}`];
  if (expired > 0) parts.push(`skipped ${expired} that had expired`);
  if (rejected > 0) parts.push(`rejected ${rejected} (${rejects.location})`);
  print(parts.join(", "));
}

class RowWriter {
  readonly counts: Counts;
  readonly #bucket: AnyBucket;
  readonly #scope: OpenStoreScope;
  readonly #options: PutOptions;
  readonly #rejects: Rejects;
  readonly #pending: PendingRow[] = [];
  readonly #pendingKeys: Set<string> = new Set();
  #pendingBytes = 0;
  #rowsMax = PENDING_ROWS.first;

  constructor(client: RemoteClient, flags: ImportFlags, rejects: Rejects, start?: Counts) {
    const { consistency, w, pw, session, timeout: timeoutMs } = flags;
    this.#bucket = bucketOf(client, flags);
    this.#scope = new OpenStoreScope(client, (key) => client.layout().ownersOf(key), client);
    this.#options = { consistency, w, pw, session, timeoutMs };
    this.#rejects = rejects;
    this.counts = { row: 0, stored: 0, expired: 0, ...start };
  }

  state(): ImportState {
    return { ...this.counts, rejects: this.#rejects.sync() };
  }

  async write(rows: AsyncIterable<InputRow>): Promise<void> {
    const [pending, done] = [this.#pending, this.counts.row];
    for await (const row of rows) {
      if (row.number <= done) continue;
      const [key, entry] = this.#parse(row);
      while (this.#isFull || this.#pendingKeys.has(key)) this.#complete(await pending[0]!.result);
      this.#start(row, key, entry);
    }
    while (pending.length > 0) this.#complete(await pending[0]!.result);
  }

  get #isFull(): boolean {
    return this.#pending.length >= this.#rowsMax || this.#pendingBytes >= PENDING_BYTES_MAX;
  }

  #parse(row: InputRow): [key: string, entry: Entry | Error] {
    try {
      const entry = row.entry();
      return [toFullKey(this.#bucket.name, entry.key), entry];
    } catch (error) {
      return ["", error as Error];
    }
  }

  #start(row: InputRow, key: string, entry: Entry | Error): void {
    const isValid = !(entry instanceof Error);
    const bytes = isValid ? entry.value.length : row.input().length;
    this.#pending.push({ row, key, bytes, result: isValid ? this.#put(entry) : entry });
    if (isValid) this.#pendingKeys.add(key);
    this.#pendingBytes += bytes;
  }

  async #put(entry: Entry): Promise<RowResult> {
    const { expiresAt } = entry;
    const ttlMs = expiresAt === undefined ? undefined : expiresAt - Date.now();
    if (ttlMs !== undefined && ttlMs <= 0) return "expired";
    try {
      await this.#store(entry, ttlMs);
      return "stored";
    } catch (error) {
      return error as Error;
    }
  }

  #store({ key, type, value, offset = 0 }: Entry, ttlMs: number | undefined): Promise<unknown> {
    const options = this.#options;
    if (type === undefined) {
      return this.#bucket.put(key, value, ttlMs === undefined ? options : { ...options, ttlMs });
    }
    if (ttlMs !== undefined) checkTtl(ttlMs);
    const ref = { scope: this.#scope, key: toFullKey(this.#bucket.name, key) };
    if (type === "counter") {
      if (parseDecimal(value) === undefined) throw new RowError("counter must be a number");
      return requestHandle(ref, "text").mutate(IMPORT_COUNTER, { total: value, ttlMs }, options);
    }
    const dataType = dataTypeFor(type);
    const handle = requestHandle(ref, dataType);
    return sendParts(partsOfEntry(type, value), offset, (parts, at) => {
      const send = () =>
        handle.mutate(IMPORT_PARTS, { dataType, parts, offset: at, ttlMs }, options);
      return send().catch(async (error: unknown) => {
        if (!isTooLargeToReplace(error)) throw error;
        await this.#bucket.delete(key, options);
        return send();
      });
    });
  }

  /** Completes the oldest row, or throws its error if the row is not at fault. */
  #complete(result: RowResult): void {
    const { row, key, bytes } = this.#pending.shift()!;
    this.#pendingKeys.delete(key);
    this.#pendingBytes -= bytes;
    this.#rowsMax = Math.min(this.#rowsMax + PENDING_ROWS.step, PENDING_ROWS.max);
    if (typeof result === "string") this.counts[result]++;
    else if (isCausedByRow(result)) {
      const document = { row: row.number, input: row.input() };
      this.#rejects.add(`row ${row.number}`, result.message, document);
    } else throw result;
    this.counts.row = row.number;
  }
}

/** Sends the parts in one command, or in halves if they exceed its limits. */
async function sendParts(
  parts: readonly Part[],
  offset: number,
  send: (parts: readonly Part[], offset: number) => Promise<void>,
): Promise<void> {
  try {
    if (parts.length <= NAMED_PARTS_MAX) return await send(parts, offset);
  } catch (error) {
    if (!GrammeError.is(error, "VALUE_TOO_LARGE") || parts.length < 2) throw error;
  }
  const half = Math.ceil(parts.length / 2);
  await sendParts(parts.slice(0, half), offset, send);
  await sendParts(parts.slice(half), offset + half, send);
}

function isCausedByRow(error: Error): boolean {
  if (!GrammeError.is(error)) return error instanceof RowError;
  const code = exitCodeOf(error.code);
  return (code === EXIT.usage || code === EXIT.conflict) && !FATAL_CODES.has(error.code);
}
