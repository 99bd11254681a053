/**
 * `gramme export`: writes the contents of a bucket as entries that `gramme import` accepts.
 *
 * A first scan counts the keys for the progress bar. For CSV it also reads the values, because the
 * header must name every column.
 */
import type { Command } from "commander";
import { stringify } from "csv-stringify/sync";
import { OpenStoreScope } from "../../client/api/buckets.ts";
import {
  RECORD_QUERY,
  requestHandle,
  storedRecordOf,
} from "../../client/api/collections/collection-handle.ts";
import type { CollectionType } from "../../client/api/collections/collection-reader.ts";
import { type KeyRef, sendRequest } from "../../client/api/key-request.ts";
import { type ListedRead, NEVER_SEEN, readListedValue } from "../../client/api/listed-value.ts";
import { GONE, Scan } from "../../client/api/scan.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { SuccessOutcome } from "../../client/request/call.ts";
import type { GetOptions } from "../../client/request/call-options.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { toUserKey, type UserKey } from "../../client/request/user-key.ts";
import { parseDecimal } from "../../core/base/decimal.ts";
import { siblingsOf } from "../../core/model/causality/register.ts";
import { isEmptySealedContext } from "../../core/model/causality/context-token.ts";
import { keyTypeOf } from "../../core/model/crdt/data-type.ts";
import { effectiveExpiryOf, NO_EXPIRY_CHECK } from "../../core/model/crdt/stored-parts.ts";
import type { BucketRules } from "../../core/model/buckets/catalogue.ts";
import type { Key } from "../../core/model/keys/key.ts";
import { keyFields } from "../../gateway/http/response.ts";
import { bucketFlag, prefixOption } from "../kv/request-flags.ts";
import { bucketOf, printNothingFound, write } from "../kv/scan.ts";
import { clusterIdentity } from "../shared/cluster-identity.ts";
import { withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { addExamples, type ClusterFlags, clusterFlags } from "../shared/flags.ts";
import { rejectFlags } from "../shared/ignored-input.ts";
import { formatCount, print, printJson, printStderr } from "../shared/output.ts";
import { Progress } from "../shared/progress.ts";
import { waitForStopSignal } from "../shared/stop-signal.ts";
import { type Column, ExportColumns, formatColumn } from "./csv-columns.ts";
import { type Entry, fieldsOfEntry, objectText, ROW_LENGTH_MAX, RowError } from "./entry.ts";
import { dataTypeFor, memberJson } from "./members.ts";
import {
  checkIsRegular,
  Checkpoint,
  type FileFlags,
  fileFlags,
  isCsv,
  NO_REJECTS,
  OutputFile,
  Rejects,
  type RejectsState,
} from "./transfer-files.ts";

interface ExportFlags extends ClusterFlags, FileFlags {
  readonly bucket: string;
  readonly prefix?: UserKey;
}

/** The result of the first scan. */
interface ExportPlan {
  readonly keys: number;
  readonly columns?: readonly Column[];
}

interface ExportState extends ExportPlan {
  readonly cursor?: string | undefined;
  readonly bytes: number;
  readonly exported: number;
  readonly rejects: RejectsState;
}

interface ReadKey {
  readonly key: UserKey;
  /** An error says what the entries lack. A collection is read during the iteration. */
  readonly entries: readonly (Entry | RowError)[] | AsyncIterable<Entry | RowError>;
}

interface ExportRun {
  readonly scan: Scan<ReadKey>;
  readonly output: OutputFile | undefined;
  readonly checkpoint: Checkpoint<ExportState>;
  readonly rejects: Rejects;
  readonly progress: Progress;
  readonly isStopped: () => boolean;
}

const CHUNK_LENGTH = 64 * 1024;
/** An import stores the members of an entry in one write. */
const ENTRY_MEMBERS = { count: 1_000, length: 64 * 1024 };

export function defineExport(command: Command): void {
  bucketFlag(clusterFlags(command)).argument("<file>", "the file to write, or - for stdout");
  command.addOption(prefixOption("export only"));
  addExamples(fileFlags(command, "keys that are left out", "omitted"), [
    ["gramme export -b users users.ndjson", ""],
    [`gramme export -b orders -p '["ada"]' ada.csv`, "write one column per JSON field"],
  ]);
  command.action((file: string, flags: ExportFlags) => {
    if (file === "-") rejectFlags(command, ["--json"], "would mix with the entries on stdout");
    const isRegular = checkIsRegular(command, file);
    return withCluster(flags, (client) => exportFile(client, file, isRegular, flags));
  });
}

async function exportFile(
  client: RemoteClient,
  file: string,
  isRegular: boolean,
  flags: ExportFlags,
): Promise<void> {
  const { bucket, prefix, format } = flags;
  const source = { ...(await clusterIdentity(client, flags)), bucket, prefix };
  const identity = { ...source, format, rejects: flags.rejects };
  const checkpoint = new Checkpoint<ExportState>(isRegular ? file : undefined, identity);
  const start: ExportState = flags.resume
    ? checkpoint.load()
    : {
        ...(await plan(client, flags, isCsv(file, flags))),
        bytes: 0,
        exported: 0,
        rejects: NO_REJECTS,
      };
  if (!flags.resume) checkpoint.remove();
  const progress = new Progress(Math.max(1, start.keys - start.exported), "keys");
  using output = file === "-" ? undefined : new OutputFile(file, start.bytes);
  const rejectsPath = flags.rejects ?? (isRegular ? `${file}.omitted` : undefined);
  using rejects = new Rejects(rejectsPath, start.rejects, progress);
  let isStopped = false;
  if (isRegular) void waitForStopSignal().then(() => (isStopped = true));
  const scan = scanKeys(client, flags, start.cursor);
  const run = { scan, output, checkpoint, rejects, progress, isStopped: () => isStopped };
  const exported = await writeEntries(run, start);
  checkpoint.remove();
  if (rejects.count > 0) process.exitCode = EXIT.incomplete;
  if (flags.json) return printJson({ exported, rejected: rejects.count });
  const parts = [`exported ${formatCount(exported, "key")}`];
  if (rejects.count > 0) {
    parts.push(`could not fully represent ${rejects.count} (${rejects.location})`);
  }
  (isRegular ? print : printStderr)(parts.join(", "));
  if (exported + rejects.count === 0) printNothingFound(flags.bucket);
}

async function plan(client: RemoteClient, flags: ExportFlags, csv: boolean): Promise<ExportPlan> {
  const progress = new Progress(Infinity, "keys found");
  const columns = new ExportColumns();
  let keys = 0;
  const count = (): void => progress.advanceTo(++keys);
  try {
    if (csv) {
      for await (const { entries } of scanKeys(client, flags)) {
        for await (const entry of entries) {
          if (!(entry instanceof RowError)) columns.add(fieldsOfEntry(entry));
        }
        count();
      }
      return { keys, columns: columns.list };
    }
    for await (const _key of bucketOf(client, flags).keys({ prefix: flags.prefix })) count();
    return { keys };
  } finally {
    progress.end();
  }
}

/** Returns the number of keys in the file. */
async function writeEntries(run: ExportRun, start: ExportState): Promise<number> {
  const { scan, output, checkpoint, rejects, progress } = run;
  const lineOf = lineFormat(start.columns);
  let { exported } = start;
  let chunk = start.bytes === 0 && start.columns ? csvLine(start.columns.map(formatColumn)) : "";
  const flush = async (): Promise<void> => {
    if (output === undefined) await write(chunk);
    else output.append(chunk);
    chunk = "";
  };
  let saved = start;
  const save = async (): Promise<void> => {
    await flush();
    output?.sync();
    const position = { cursor: scan.cursor, bytes: output?.bytes ?? 0 };
    saved = { ...start, ...position, exported, rejects: rejects.sync() };
    checkpoint.save(saved);
  };
  try {
    for await (const { key, entries } of scan) {
      let hasLine = false;
      let error: RowError | undefined;
      for await (const entry of entries) {
        const line = entry instanceof RowError ? entry : lineOf(entry);
        if (line instanceof RowError) error ??= line;
        else [chunk, hasLine] = [chunk + line, true];
        if (chunk.length >= CHUNK_LENGTH) await flush();
      }
      if (hasLine) exported++;
      if (error !== undefined) rejects.add(nameOf(key), error.message, keyFields(key));
      progress.step();
      if (checkpoint.isDue || run.isStopped()) await save();
      if (run.isStopped()) throw new CommandError(EXIT.incomplete, "the export was interrupted");
    }
    await flush();
    output?.sync();
  } catch (error) {
    progress.end();
    checkpoint.saveLast(saved, "the export is incomplete");
    throw error;
  }
  progress.end();
  return exported;
}

function nameOf(key: UserKey): string {
  return `key ${JSON.stringify(Object.values(keyFields(key))[0])}`;
}

function lineFormat(columns: readonly Column[] | undefined): (entry: Entry) => string | RowError {
  const fitted = new ExportColumns(columns);
  return (entry) => {
    const fields = fieldsOfEntry(entry);
    const cells = columns && fitted.cellsOf(fields);
    if (columns !== undefined && cells === undefined) {
      return new RowError("it was written during the export, and does not fit the columns");
    }
    const line = columns
      ? csvLine(columns.map(({ name }) => cells!.get(name) ?? ""))
      : `${objectText(fields)}\n`;
    return Buffer.byteLength(line) <= ROW_LENGTH_MAX
      ? line
      : new RowError("the value is too large");
  };
}

function csvLine(cells: string[]): string {
  return stringify([cells], { quoted_match: "\r" });
}

/** Reads whole records, because a get returns no expiry time. */
function scanKeys(client: RemoteClient, flags: ExportFlags, cursor?: string): Scan<ReadKey> {
  const scope = new OpenStoreScope(client, (key) => client.layout().ownersOf(key), client);
  const rules = client.layout().catalogue.rules(flags.bucket);
  const query = { operation: "query", body: RECORD_QUERY } as const;
  const read = (key: Key): Promise<ReadKey | typeof GONE> => {
    const ref = { scope, key };
    return readListedValue({ timeoutMs: flags.timeout }, (options) => {
      return sendRequest(ref, query, options, (done) => readKeyOf(ref, rules, done, options));
    });
  };
  const deps = {
    pages: scope.pages!,
    bucket: flags.bucket,
    backend: client,
    read,
    assertOpen() {},
  };
  return new Scan(deps, { prefix: flags.prefix, cursor });
}

function readKeyOf(
  ref: KeyRef,
  rules: BucketRules,
  done: SuccessOutcome,
  options: GetOptions,
): ListedRead<ReadKey> {
  const record = storedRecordOf(done);
  const [key, type] = [toUserKey(ref.key), keyTypeOf(record, NO_EXPIRY_CHECK)];
  if (type === undefined) {
    return !rules.isLinearizable && isEmptySealedContext(done.context) ? NEVER_SEEN : GONE;
  }
  const expiresAt = effectiveExpiryOf(record, NO_EXPIRY_CHECK);
  const common = { key, ...(expiresAt !== Infinity && { expiresAt }) };
  if (type !== "value" && type !== "counter") {
    return { key, entries: collectionEntries(ref, { ...common, type }, options) };
  }
  const [newest, ...older] = siblingsOf(record, NO_EXPIRY_CHECK);
  const { value } = newest!;
  // A concurrent put of another value hides the increments.
  const isCounter = type === "counter" && parseDecimal(value) !== undefined;
  const entry = { ...common, value, ...(isCounter && { type }) };
  if (older.length === 0 || !rules.keepsSiblings) return { key, entries: [entry] };
  const problem = `only the newest of ${older.length + 1} siblings was exported`;
  return { key, entries: [entry, new RowError(problem)] };
}

async function* collectionEntries(
  ref: KeyRef,
  common: Omit<Entry, "value"> & { readonly type: CollectionType },
  options: GetOptions,
): AsyncGenerator<Entry | RowError, void> {
  const handle = requestHandle(ref, dataTypeFor(common.type));
  let members: string[] = [];
  let [offset, length] = [0, 0];
  const take = (): Entry => {
    const entry = { ...common, offset, value: Buffer.from(`[${members.join()}]`) };
    [offset, length, members] = [offset + members.length, 0, []];
    return entry;
  };
  try {
    for await (const json of handle.scan({}, options, (part) => memberJson(common.type, part))) {
      const isTooLong = length > 0 && length + json.length > ENTRY_MEMBERS.length;
      if (isTooLong || members.length === ENTRY_MEMBERS.count) yield take();
      members.push(json);
      length += json.length;
    }
    if (members.length > 0) yield take();
  } catch (error) {
    if (!GrammeError.is(error, "WRONG_TYPE")) throw error;
    yield new RowError("its type changed during the export");
  }
}
