/**
 * The hot keys, large keys and slow requests of a cluster. Each member reports its own, and
 * `mergeTopReports` combines them for `gramme top`, the HTTP API and `SLOWLOG`.
 */
import { hash32OfString } from "../../base/hashes/hash.ts";
import { fromBinary, toBinary } from "../../base/utf8.ts";
import { bucketOf, isOrdered, type Key, userKeyOf } from "../../model/keys/key.ts";
import { nodeName, nodeOf } from "../../model/node-id.ts";
import { formatUserKey, isValidKey } from "../../model/keys/tuple.ts";
import type { RequestClient } from "../../protocol/request-client.ts";
import type { Count } from "../../base/count.ts";

export interface KeyName {
  readonly bucket: string;
  /** The key as printable text. See `keyNameOf`. */
  readonly key: string;
}

export interface HotKey extends KeyName {
  /** @minValue 0 */
  readonly readsPerSecond: number;
  /** @minValue 0 */
  readonly writesPerSecond: number;
}

export interface LargeKey extends KeyName {
  /** The size of the stored rows, including the chunks of a collection. */
  readonly bytes: Count;
}

/** Time that a slow request has spent on one thing. See `RequestTiming` for most of the causes. */
export interface TimeSpent {
  /** `cpu` is the work of the receiving node just before it responded. */
  readonly cause: (typeof TIME_CAUSES)[number];
  /** @minValue 0 */
  readonly ms: number;
  /**
   * The nodes that have caused it. It is empty if they are not known.
   * @schema NODE_IDS
   */
  readonly nodes: readonly string[];
}

export interface SlowRequest extends KeyName {
  /** The time of the response, in milliseconds since the Unix epoch. */
  readonly time: Count;
  /**
   * The node that has received the request from its client.
   * @schema NODE_ID
   */
  readonly node: string;
  readonly client: RequestClient;
  readonly operation: string;
  /** The number of slots and groups of a transaction across partitions, and otherwise 0. */
  readonly scopes: Count;
  /** How often the callback of a transaction or an update has run again, and otherwise 0. */
  readonly reruns: Count;
  readonly outcome: string;
  /** @minValue 0 */
  readonly elapsedMs: number;
  /** The parts of `elapsedMs`, with the longest first. */
  readonly spent: readonly TimeSpent[];
}

/** The result of the admin method `top.report`. The lists are ordered as in `TopReport`. */
export interface MemberTopReport {
  readonly hotKeys: readonly HotKey[];
  readonly largeKeys: readonly LargeKey[];
  /**
   * The share of the rows that `largeKeys` covers. It is 1 after the first complete survey.
   * @minValue 0
   */
  readonly surveyedShare: number;
  /** The time since the start of the survey that has found `largeKeys`. */
  readonly surveyAgeMs: Count;
  readonly slowRequests: readonly SlowRequest[];
  /** The number of slow requests since the member started. */
  readonly slowRequestCount: Count;
}

export interface TopReport extends MemberTopReport {
  /** The hottest is first. `nodes` have received its requests, and the first has received most. */
  readonly hotKeys: readonly (HotKey & { readonly nodes: readonly string[] })[];
  /** The largest is first. `nodes` have reported it. */
  readonly largeKeys: readonly (LargeKey & { readonly nodes: readonly string[] })[];
  /** The newest is first. */
  readonly slowRequests: readonly SlowRequest[];
  /** The nodes with a member that has not responded. */
  readonly unreachable: readonly string[];
}

export const TIME_CAUSES = [
  "queue",
  "cpu",
  "script",
  "disk",
  "replica",
  "forward",
  "prepare",
  "hold",
  "callback",
  "contention",
] as const;

/** The longest list that a member reports. */
export const TOP_ENTRIES_MAX = 128;

/** The length of the lists that are shown, unless the caller chooses another. */
export const TOP_ENTRIES_DEFAULT = 10;

const KEY_TEXT_LENGTH_MAX = 200;

/**
 * Clients choose the keys, so the text must be safe for a terminal. Control characters and bytes
 * that are not UTF-8 become escapes. A long key is cut, and a hash keeps it distinct.
 */
export function keyNameOf(key: Key): KeyName {
  const bytes = userKeyOf(key);
  const isText = isOrdered(key) ? isValidKey(key) : toBinary(fromBinary(bytes)) === bytes;
  const text = isText
    ? formatUserKey(key).replace(/\p{C}/gu, (character) => escapeBytes(toBinary(character)))
    : bytes.replace(/[^ -~]/g, escapeBytes);
  const characters = Array.from(text);
  if (characters.length <= KEY_TEXT_LENGTH_MAX) return { bucket: bucketOf(key), key: text };
  const hash = (hash32OfString(key, 0) >>> 0).toString(16);
  const start = characters.slice(0, KEY_TEXT_LENGTH_MAX).join("");
  return { bucket: bucketOf(key), key: `${start}…${hash}` };
}

function escapeBytes(bytes: string): string {
  return Array.from(bytes, (byte) => {
    return `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`;
  }).join("");
}

/** Returns text such as `redis 10.0.0.7:52114 (checkout, token shop)`. */
export function formatClient({ protocol, address, name, token }: RequestClient): string {
  const details = [name, token && `token ${token}`].filter(Boolean).join(", ");
  return [protocol, address, details && `(${details})`].filter(Boolean).join(" ");
}

/** Returns text such as `612 ms replica n1 n2, 3 ms queue n0`. */
export function formatTimeSpent(spent: readonly TimeSpent[]): string {
  return spent
    .map(({ ms, cause, nodes }) => [ms, "ms", cause, ...nodes.map(nodeName)].join(" "))
    .join(", ");
}

/** Returns the text that follows the name of a slow request's operation. */
export function formatExtent(scopes: number, reruns: number): string {
  const across = scopes === 0 ? "" : ` across ${scopes} scopes`;
  return reruns === 0 ? across : `${across} with ${reruns} ${reruns === 1 ? "rerun" : "reruns"}`;
}

/** Returns the parameters of `top.report`. A sum over members needs more than their first keys. */
export function topParams(limit: number): { readonly keys: number; readonly slowRequests: number } {
  return { keys: Math.min(TOP_ENTRIES_MAX, 4 * limit), slowRequests: limit };
}

interface MemberReply {
  readonly node: { readonly id: string };
  readonly report: MemberTopReport | undefined;
}

/** Combines the reports of members into lists of at most `limit` entries. */
export function mergeTopReports(replies: readonly MemberReply[], limit: number): TopReport {
  const reports = replies.flatMap(({ report }) => report ?? []);
  const hotKeys = groupByKey(replies, (report) => report.hotKeys, rateOf).map((group) => ({
    ...group.entries[0]!,
    readsPerSecond: roundRate(sumOf(group.entries, (entry) => entry.readsPerSecond)),
    writesPerSecond: roundRate(sumOf(group.entries, (entry) => entry.writesPerSecond)),
    nodes: group.nodes,
  }));
  const largeKeys = groupByKey(replies, (report) => report.largeKeys, bytesOf).map((group) => ({
    ...group.entries[0]!,
    nodes: group.nodes.toSorted(),
  }));
  const slowRequests = reports.flatMap((report) => report.slowRequests);
  const silent = replies.filter(({ report }) => report === undefined);
  return {
    hotKeys: largestFirst(hotKeys, rateOf).slice(0, limit),
    largeKeys: largestFirst(largeKeys, bytesOf).slice(0, limit),
    surveyedShare: Math.min(1, ...reports.map((report) => report.surveyedShare)),
    surveyAgeMs: Math.max(0, ...reports.map((report) => report.surveyAgeMs)),
    slowRequests: largestFirst(slowRequests, ({ time }) => time).slice(0, limit),
    slowRequestCount: sumOf(reports, (report) => report.slowRequestCount),
    unreachable: [...new Set(silent.map(({ node }) => nodeOf(node.id)))],
  };
}

/** Returns the entries of each key and the nodes that have reported them, by descending weight. */
function groupByKey<Entry extends KeyName>(
  replies: readonly MemberReply[],
  listOf: (report: MemberTopReport) => readonly Entry[],
  weightOf: (entry: Entry) => number,
): readonly { readonly entries: readonly Entry[]; readonly nodes: readonly string[] }[] {
  const all = replies.flatMap(({ node, report }) => {
    return (report ? listOf(report) : []).map((entry) => ({ entry, node: nodeOf(node.id) }));
  });
  const groups = new Map<string, { entries: Entry[]; nodes: string[] }>();
  for (const { entry, node } of largestFirst(all, (each) => weightOf(each.entry))) {
    const name = `${entry.bucket}/${entry.key}`;
    const group = groups.get(name) ?? { entries: [], nodes: [] };
    groups.set(name, group);
    group.entries.push(entry);
    if (!group.nodes.includes(node)) group.nodes.push(node);
  }
  return [...groups.values()];
}

export function largestFirst<Item>(
  items: Iterable<Item>,
  weightOf: (item: Item) => number,
): Item[] {
  return [...items].sort((one, other) => weightOf(other) - weightOf(one));
}

function rateOf({ readsPerSecond, writesPerSecond }: HotKey): number {
  return readsPerSecond + writesPerSecond;
}

function bytesOf({ bytes }: LargeKey): number {
  return bytes;
}

function roundRate(rate: number): number {
  return Math.round(rate * 10) / 10;
}

function sumOf<Item>(items: readonly Item[], numberOf: (item: Item) => number): number {
  return items.reduce((sum, item) => sum + numberOf(item), 0);
}
