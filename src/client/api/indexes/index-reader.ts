/**
 * Runs the queries of a secondary index. `IndexPage` decides what to ask and what matches, and this
 * module does the requests.
 *
 *     one request per member ─▶ candidates ─▶ a get of each key ─▶ the keys whose value matches
 */
import {
  type IndexDefinition,
  checkSamePaths,
  isVerified,
  PARTITION_KEY_PATH,
} from "../../../core/model/buckets/index-definition.ts";
import { AFTER_ALL, encodeEntry, typeBoundsOf } from "../../../core/model/buckets/index-entry.ts";
import type { KeyBounds } from "../../../core/model/keys/key.ts";
import { IndexPage, type IndexSelection } from "../../../core/protocol/index-page.ts";
import { INDEX_PAGE_MAX } from "../../../core/protocol/index-query.ts";
import {
  checkNames,
  checkOptions,
  type GetOptions,
  invalidOption,
} from "../../request/call-options.ts";
import { aborted } from "../../request/call.ts";
import { CallRetries, unlessClosed } from "../../request/call-retries.ts";
import { sleep, SYSTEM_CLOCK } from "../../request/clock.ts";
import { GrammeError, levelMismatch } from "../../request/gramme-error.ts";
import { mapConcurrent } from "../../request/map-concurrent.ts";
import { outsideCallback, refuseInCallback } from "../../request/running-callback.ts";
import { toFullKey } from "../../request/user-key.ts";
import type { RowBackend } from "../../scan/row-backend.ts";
import type {
  IndexRangeOptions,
  IndexReadyOptions,
  IndexSelector,
  IndexSource,
  IndexStatus,
  IndexValue,
  MatchPage,
} from "./index-contract.ts";
import { formatIndexCursor } from "./index-cursor.ts";

/** The matches of one page, and the position at which the next page starts. */
type Step = Pick<MatchPage, "matches" | "next">;

const READ_OPTIONS = ["r", "consistency", "timeoutMs", "retries", "signal", "traceparent"];
const COUNT_OPTIONS = new Set(["prefix", "start", "end", ...READ_OPTIONS]);
const RANGE_OPTIONS = new Set([...COUNT_OPTIONS, "reverse", "limit", "cursor"]);
const READY_OPTIONS = new Set(["signal", "onProgress"]);
const START = "start";
const PAGE_KEYS = 256;
const POLL_MS = { first: 5, max: 250 };

/** `returned` is the number of matches that already count toward the limit. */
export async function* readMatches<V>(
  source: IndexSource<V>,
  name: string,
  options: IndexRangeOptions,
  returned = 0,
): AsyncGenerator<Step, void> {
  checkNames("an index range", options, RANGE_OPTIONS);
  const {
    prefix: _,
    start: __,
    end: ___,
    reverse = false,
    limit,
    cursor = START,
    ...rest
  } = options;
  const getOptions = checkOptions("get", rest);
  if (typeof reverse !== "boolean") throw invalidOption("reverse", "true or false", reverse);
  if (limit !== undefined && !(Number.isSafeInteger(limit) && limit >= 1)) {
    throw invalidOption("limit", "an integer above 0", limit);
  }
  await reconnectIfUnknown(source, name, getOptions);
  const selection = selectionOf(source, name, options);
  let after = cursor === START ? undefined : parseCursor(cursor, selection);
  let left = (limit ?? Infinity) - returned;
  // A replica that is behind may list many keys that no longer match.
  for (let atLeast = 1; left > 0; atLeast *= 4) {
    const wanted = Math.min(Math.max(Math.min(left, PAGE_KEYS), atLeast), INDEX_PAGE_MAX);
    const read = async (given: GetOptions): Promise<MatchPage> => {
      const page = await readPage(source, name, { selection, after, limit: wanted }, given);
      return readCandidates(source, page, given);
    };
    if (source.attempt === undefined) refuseInCallback(source.bucket);
    const request = { name, selection, needed: left, options: getOptions, read };
    const { page, matches, next } = await (source.attempt?.indexPage(request) ?? read(getOptions));
    if (matches.length >= left) {
      const isLast = matches.length === left && next === undefined;
      yield { matches: matches.slice(0, left), next: isLast ? next : matches[left - 1]!.position };
      return;
    }
    yield { matches, next };
    left -= matches.length;
    if ((after = next) === undefined) return;
    if (matches.length >= page.candidates().keys.length) atLeast /= 4;
  }
}

async function readCandidates<V>(
  source: IndexSource<V>,
  page: IndexPage,
  options: GetOptions,
): Promise<MatchPage> {
  const { keys, next } = page.candidates();
  const read = await mapConcurrent(keys, async (key) => {
    const stored = await source.read(key, options);
    const position = stored && page.positionOf(key, source.encoded(stored.siblings, key), next);
    return position === undefined ? [] : [{ position, key, stored: stored! }];
  });
  const matches = read.flat().sort((one, other) => page.compare(one.position, other.position));
  return { page, matches, next };
}

export async function countMatches<V>(
  source: IndexSource<V>,
  name: string,
  options: IndexRangeOptions,
): Promise<number> {
  checkNames("an index count", options, COUNT_OPTIONS);
  let count = 0;
  for await (const { matches } of readMatches(source, name, options)) count += matches.length;
  return count;
}

export async function readStatus<V>(source: IndexSource<V>, name: string): Promise<IndexStatus> {
  await reconnectIfUnknown(source, name, {});
  const index = definitionOf(source, name);
  const selection = { ...selectionOf(source, name, {}), to: "" };
  const retries = new CallRetries(source.rows());
  do {
    const page = new IndexPage(source.rows().layout(), selection, undefined, 1);
    await ask(source.rows(), page, () => false);
    if (page.responseCount === 0) continue;
    source.ref.declaration?.verify();
    const { progress } = page;
    return { paths: index.paths, unique: isVerified(index), isReady: progress === 1, progress };
  } while (await retries.wait());
  throw noQuorum(name);
}

export async function awaitReady<V>(
  source: IndexSource<V>,
  name: string,
  options: IndexReadyOptions,
): Promise<void> {
  checkNames("ready", options, READY_OPTIONS);
  const { signal, onProgress } = options;
  for (let pauseMs = POLL_MS.first; ; pauseMs = Math.min(2 * pauseMs, POLL_MS.max)) {
    if (signal?.aborted === true) throw aborted(signal);
    const { isReady, progress } = await readStatus(source, name);
    if (isReady) return;
    onProgress?.(progress, name);
    await sleep(pauseMs);
  }
}

/**
 * Returns a page for which a read quorum of every partition has responded. With `mayBePartial`, one
 * response is enough once the other members have responded or failed.
 */
export async function readPage<V>(
  source: IndexSource<V>,
  name: string,
  wanted: {
    selection: IndexSelection;
    after: string | undefined;
    limit: number;
    mayBePartial?: boolean;
  },
  options: GetOptions,
): Promise<IndexPage> {
  const endsAt = performance.now() + (options.timeoutMs ?? Infinity);
  for (const retries = new CallRetries(source.rows(), options); ;) {
    const rows = source.rows();
    const page = new IndexPage(rows.layout(), wanted.selection, wanted.after, wanted.limit);
    await ask(rows, page, () => page.isCovered, endsAt);
    if (page.responseCount > 0) source.ref.declaration?.verify();
    if (page.isCovered || (wanted.mayBePartial && page.responseCount > 0)) return page;
    if (await retries.wait()) continue;
    throw page.responseCount > 0 && page.progress < 1 ? notReady(name, page) : noQuorum(name);
  }
}

export function selectionOf<V>(
  source: IndexSource<V>,
  name: string,
  { prefix, start, end, reverse = false, r, consistency }: IndexRangeOptions,
): IndexSelection {
  const { bucket } = source;
  const { paths } = definitionOf(source, name);
  const rows = source.rows();
  const { from, to } = boundsOf({ prefix, start, end }, paths);
  const [first] = prefix ?? sharedValuesOf(start, end);
  const isPart = typeof first === "number" || (typeof first === "string" && first !== "");
  const hasPartition = paths[0] === PARTITION_KEY_PATH && isPart;
  const isLinearizable = rows.layout().catalogue.rules(bucket).isLinearizable;
  const level = r ?? consistency;
  if (isLinearizable && level !== undefined) throw levelMismatch(bucket);
  return {
    bucket,
    paths,
    from,
    to,
    reverse,
    isLinearizable,
    partitionOf: hasPartition ? toFullKey(bucket, [first]) : undefined,
    r: level ?? rows.layout().catalogue.get(bucket)?.r,
    region: rows.region ?? "",
  };
}

/** Returns the first values that all entries within the bounds have. */
function sharedValuesOf(
  start: IndexSelector["start"],
  end: IndexSelector["end"],
): readonly IndexValue[] {
  if (start === undefined || end === undefined) return (start ?? end ?? []).slice(0, -1);
  const count = start.findIndex((value, at) => value !== end[at]);
  return count < 0 ? start : start.slice(0, count);
}

/** A side without a value ends where the type of the other side's value does. */
function boundsOf({ prefix, start, end }: IndexSelector, paths: readonly string[]): KeyBounds {
  const lower = start === undefined ? undefined : entryOf("start", start, paths);
  const upper = end === undefined ? undefined : entryOf("end", end, paths);
  const fixed = prefix === undefined ? sharedValuesOf(start, end) : prefix;
  const common = fixed !== prefix && fixed.length === 0 ? "" : entryOf("prefix", fixed, paths);
  const openSideOf = (bound = common): KeyBounds => {
    if (bound === common) return { from: "", to: AFTER_ALL };
    if (bound.startsWith(common)) return typeBoundsOf(bound.slice(common.length));
    throw invalid("start and end must start with the prefix", "Repeat its values in both");
  };
  const [lowest, highest] = [common + openSideOf(upper).from, common + openSideOf(lower).to];
  const [from, to] = [lower === undefined || lower === common ? lowest : lower, upper ?? highest];
  if (from <= to) return { from, to };
  throw invalid("start must not be above end", "Swap them. For descending order, set reverse");
}

/** A client without a connection misses new indexes. Any request brings it the current layout. */
async function reconnectIfUnknown<V>(
  { bucket, rows, read, ready }: IndexSource<V>,
  name: string,
  options: GetOptions,
): Promise<void> {
  await ready(options);
  if (rows().layout().catalogue.get(bucket)?.indexes?.[name] !== undefined) return;
  await outsideCallback(() => read(toFullKey(bucket, "any"), options)).catch((error: unknown) => {
    if (GrammeError.is(error, "KIND_MISMATCH")) throw error;
  });
}

function definitionOf<V>(
  { bucket, rows, declared = {} }: IndexSource<V>,
  name: string,
): IndexDefinition {
  const { indexes = {} } = rows().layout().catalogue.get(bucket) ?? {};
  if (typeof name === "string" && Object.hasOwn(indexes, name)) {
    const problem = checkSamePaths({ [name]: indexes[name]! }, declared);
    if (problem !== undefined) throw invalid(problem, "");
    return indexes[name]!;
  }
  const names = Object.keys(indexes).join(", ");
  const remedy = names === "" ? "Add it to the bucket's setting indexes" : `Use one of ${names}`;
  throw invalid(`bucket ${bucket} has no index ${name}`, remedy);
}

function entryOf(option: string, values: unknown, paths: readonly string[]): string {
  if (!Array.isArray(values) || values.length === 0 || values.length > paths.length) {
    const remedy = `Pass an array with a value for each of the first paths: ${paths.join(", ")}`;
    const count = paths.length === 1 ? "one value" : `1 to ${paths.length} values`;
    throw invalid(`${option} must be an array of ${count}`, remedy);
  }
  return encodeEntry(
    Array.from(values, (value: unknown, at) => {
      const isJson = value === null || typeof value === "string" || typeof value === "boolean";
      if (isJson || (typeof value === "number" && Number.isFinite(value))) return value;
      if (value instanceof Date && !Number.isNaN(value.getTime())) return value.toISOString();
      const remedy =
        "Pass a string, a finite number, a boolean, a Date, or null for a missing field";
      throw invalid(`value ${at + 1} of ${option} cannot be in an index`, remedy);
    }),
  );
}

/** Resolves once `isEnough` holds, every member has responded or failed, or the time is up. */
function ask(
  rows: RowBackend,
  page: IndexPage,
  isEnough: () => boolean,
  endsAt = Infinity,
): Promise<void> {
  const request = { kind: "index-request", ...page.query } as const;
  const clock = rows.clock ?? SYSTEM_CLOCK;
  const startedAt = clock.now();
  let isDone = false;
  let timer: NodeJS.Timeout | undefined;
  return new Promise<void>((resolve, reject) => {
    if (endsAt < Infinity) timer = setTimeout(resolve, Math.max(1, endsAt - performance.now()));
    const asked = page.members.map(async (member) => {
      const response = unlessClosed(await rows.copy(member, request));
      if (isDone || response.kind !== "index-response") return;
      page.add(member, response, clock.now() - startedAt);
      if ((isDone = isEnough())) resolve();
    });
    Promise.all(asked).then(() => resolve(), reject);
  }).finally(() => {
    isDone = true;
    clearTimeout(timer);
  });
}

function parseCursor(cursor: unknown, selection: IndexSelection): string {
  const position = Buffer.from(String(cursor), "base64url").toString("latin1");
  const isUnmodified = formatIndexCursor(position) === cursor;
  if (isUnmodified && IndexPage.selects(selection, position)) return position;
  const remedy = "Pass the unmodified cursor of a range with the same selection, or omit it";
  throw invalid("cursor is not a cursor of this range", remedy);
}

function notReady(name: string, { progress }: IndexPage): GrammeError {
  const problem = `index ${name} is being built, and is ${Math.floor(100 * progress)}% done`;
  return new GrammeError("INDEX_NOT_READY", problem, { retryable: true });
}

function noQuorum(name: string): GrammeError {
  const problem = `too few replicas of some partition can serve index ${name}`;
  const remedy =
    "Retry, and run gramme status for the cause. If the cluster is healthy, too many values " +
    "exceed the limits of an index (see docs/how-to/query-by-index.md)";
  return new GrammeError("QUORUM_NOT_MET", problem, { retryable: true, remedy });
}

function invalid(problem: string, remedy: string): GrammeError {
  return new GrammeError("INVALID_ARGUMENT", problem, { remedy });
}
