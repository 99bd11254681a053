/** The requests of the Data view. An edit carries the context or version that was read. */
import type { JobState } from "#src/client/api/queues/queue-contract.ts";
import type {
  CopyDocument,
  KeyContents,
  InspectedKey,
  KeyFields,
} from "#src/gateway/http/key-documents.ts";
import { ApiError, getJson, postJson, request } from "../../api/client.ts";
import { compareValues } from "../../components/table.tsx";
import {
  base64Url,
  type Bytes,
  bytesOf,
  isTupleName,
  nameOf,
  partsOf,
  unescapeKey,
} from "./bytes.ts";
import type { BucketSettings } from "#src/core/model/buckets/catalogue.ts";

export interface BucketRef {
  readonly bucket: string;
  readonly isLinearizable: boolean;
  /** Empty for the cluster's default. */
  readonly consistency: string;
}

export interface KeyTarget extends BucketRef {
  /** The key as `nameOf` returns it. */
  readonly name: string;
}

/** The parameters of a listing, as text. An empty one is not sent. */
export type KeyQuery = Readonly<Record<"index" | "prefix" | "start" | "end" | "reverse", string>>;

/** A value has one of the fields `value`, `text` and `base64`. A collection has only a type. */
interface ListedValue {
  readonly type?: KeyContents["type"];
  readonly value?: unknown;
  readonly text?: string;
  readonly base64?: string;
}

export interface ListedKey extends ListedValue {
  readonly name: string;
  readonly parts: readonly string[];
}

interface KeyListing {
  readonly keys: readonly ListedKey[];
  readonly next: string | null;
  /** The reason why the keys have no values. */
  readonly valuesError?: Error;
}

export interface KeyRead extends InspectedKey {
  /** The value of `performance.now()` from which `ttlMs` counts. */
  readonly readAt: number;
}

interface LastLine {
  readonly next?: string | null;
  readonly error?: Pick<ApiError, "code" | "message" | "remedy">;
}

const PAGE_KEYS = 50;
const WHOLE_BUCKET_TIMEOUT_MS = 3_600_000;

export function isOrdered({ index, prefix }: KeyQuery): boolean {
  return index !== "" || isTupleName(prefix);
}

/** If a value cannot be read, the keys are listed without values, so that they can be opened. */
export async function listKeys(ref: BucketRef, query: KeyQuery, cursor = ""): Promise<KeyListing> {
  const { index, ...selector } = query;
  const params = { ...selector, limit: `${PAGE_KEYS}`, cursor };
  if (index !== "") return readListing(indexUrl(ref, index, "/range", params));
  if (isOrdered(query)) return readListing(urlOf("range", ref, params));
  const scan = await readListing(urlOf("kv", ref, params)).catch(async (valuesError: Error) => {
    return {
      ...(await readListing(urlOf("kv", ref, { ...params, values: "false" }))),
      valuesError,
    };
  });
  return {
    ...scan,
    keys: scan.keys.toSorted((one, other) => compareValues(one.parts[0]!, other.parts[0]!)),
  };
}

async function readListing(url: string): Promise<KeyListing> {
  const lines = (await (await request(url)).text()).trim().split("\n");
  const { next, error } = JSON.parse(lines.pop()!) as LastLine;
  if (error !== undefined) throw new ApiError(error.code, error.message, error.remedy, 200);
  if (next === undefined) throw new Error("the list of keys was truncated; search again");
  const keys = lines.map((line) => {
    const key = JSON.parse(line) as KeyFields;
    const shown = JSON.parse(line, keepLargeIntegers) as ListedValue;
    return { ...shown, name: nameOf(key), parts: partsOf(key) };
  });
  return { keys, next };
}

/** A number would round an integer above 2^53, such as a 64-bit ID. */
function keepLargeIntegers(_name: string, value: unknown, context?: { source?: string }): unknown {
  const isRounded = Number.isInteger(value) && !Number.isSafeInteger(value);
  return isRounded ? (context?.source ?? value) : value;
}

export async function countKeys(ref: BucketRef, query: KeyQuery): Promise<number> {
  const { index, prefix, start, end } = query;
  const url =
    index === ""
      ? bucketUrl(ref.bucket, "/count", { prefix })
      : indexUrl(ref, index, "/count", { prefix, start, end });
  return (await getJson<{ count: number }>(url, { timeoutMs: WHOLE_BUCKET_TIMEOUT_MS })).count;
}

export function watchUrl({ bucket }: BucketRef, { index, prefix }: KeyQuery): string {
  return `v1/watch/${segment(bucket)}${queryOf({ prefix: index === "" ? prefix : "" })}`;
}

export function indexUrl(
  ref: Pick<BucketRef, "bucket"> & Partial<BucketRef>,
  index: string,
  route = "",
  params = {},
): string {
  const { bucket, consistency = "" } = ref;
  const path = `v1/indexes/${segment(bucket)}/${segment(index)}${route}`;
  return path + queryOf({ consistency, ...params });
}

export async function readKey(target: KeyTarget): Promise<KeyRead> {
  return { ...(await getJson<InspectedKey>(urlOf("inspect", target))), readAt: performance.now() };
}

export function readMembers(target: KeyTarget, cursor: string): Promise<InspectedKey> {
  return getJson<InspectedKey>(urlOf("inspect", target, { cursor }));
}

export async function readCopies(target: KeyTarget): Promise<readonly CopyDocument[]> {
  const url = urlOf("replicas", { ...target, consistency: "" });
  return (await getJson<{ replicas: CopyDocument[] }>(url)).replicas;
}

/** Without `ttlMs`, the key keeps the expiry time that was read. Infinity removes it. */
export async function writeKey(
  target: KeyTarget,
  read: KeyRead,
  body: Bytes,
  ttlMs = remainingTtlMs(read),
): Promise<void> {
  const query = ttlMs === Infinity ? {} : { ttlMs: `${Math.ceil(ttlMs)}` };
  const headers = preconditionOf(target, read);
  await request(urlOf("kv", target, query), { method: "PUT", headers, body });
}

export async function deleteKey(target: KeyTarget, read: KeyRead): Promise<void> {
  const headers = preconditionOf(target, read);
  await request(urlOf("kv", target), { method: "DELETE", headers }).catch((error: ApiError) => {
    // The tombstone is written even if the coordinator's own copy had no value.
    if (error.code !== "NOT_FOUND") throw error;
  });
}

export async function changeCollection(target: KeyTarget, change: object): Promise<void> {
  await postJson(urlOf("collections", target), change);
}

function remainingTtlMs({ ttlMs, readAt }: KeyRead): number {
  const remainingMs = (ttlMs ?? Infinity) - (performance.now() - readAt);
  if (remainingMs > 0) return remainingMs;
  throw new Error("the key has expired since it was read; set a new TTL to store it again");
}

function preconditionOf(
  { isLinearizable }: KeyTarget,
  { context, version }: KeyRead,
): Record<string, string> {
  if (isLinearizable) return version === undefined ? {} : { "if-match": `"${version}"` };
  // A collection with chunks has no context, and is deleted as a whole.
  return context === "" ? {} : { "gramme-context": context };
}

export function loadSettings(bucket: string): Promise<BucketSettings> {
  return getJson(bucketUrl(bucket, "/settings"));
}

/** `null` removes a setting. */
export async function changeSettings(bucket: string, change: object): Promise<void> {
  const [headers, body] = [{ "content-type": "application/json" }, JSON.stringify(change)];
  const timeoutMs = WHOLE_BUCKET_TIMEOUT_MS;
  await request(bucketUrl(bucket, "/settings"), { method: "PATCH", headers, body, timeoutMs });
}

/** Adds an index, or removes it for null. */
export function changeIndex(bucket: string, name: string, index: object | null): Promise<void> {
  return changeSettings(bucket, { indexes: { [name]: index } });
}

export async function dropBucket(bucket: string): Promise<void> {
  await request(bucketUrl(bucket, ""), { method: "DELETE", timeoutMs: WHOLE_BUCKET_TIMEOUT_MS });
}

export function jobsUrl(queue: string, state: JobState): string {
  return jobsPath(queue) + queryOf({ state });
}

export async function replayJob(queue: string, name: string): Promise<void> {
  await request(keyUrl(jobsPath(queue), name, "/replay"), { method: "POST" });
}

/** It fails if the job has left the state in which it was shown. */
export async function cancelJob(queue: string, name: string, state: JobState): Promise<void> {
  await request(keyUrl(jobsPath(queue), name, "", { state }), { method: "DELETE" });
}

function urlOf(route: string, ref: BucketRef | KeyTarget, params = {}): string {
  const path = `v1/${route}/${segment(ref.bucket)}`;
  const all = { consistency: ref.consistency, ...params };
  return "name" in ref ? keyUrl(path, ref.name, "", all) : path + queryOf(all);
}

function keyUrl(path: string, name: string, route: string, params = {}): string {
  return isTupleName(name)
    ? `${path}/${segment(name)}${route}${queryOf({ ...params, tuple: "true" })}`
    : `${path}/${base64Url(unescapeKey(name))}${route}${queryOf(params)}`;
}

function jobsPath(queue: string): string {
  return `v1/queues/${segment(queue)}/jobs`;
}

function bucketUrl(bucket: string, route: string, params = {}): string {
  return `v1/buckets/${segment(bucket)}${route}${queryOf(params)}`;
}

/** A path is in base64url, because a browser would remove the names `.` and `..` from it. */
function segment(name: string): string {
  return base64Url(bytesOf(name));
}

function queryOf(params: Readonly<Record<string, string>>): string {
  const all = Object.entries({ path: "base64url", ...params });
  return `?${new URLSearchParams(all.filter(([, value]) => value !== ""))}`;
}
