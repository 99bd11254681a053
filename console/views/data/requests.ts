/** The requests of the Data view. An edit carries the context or version that was read. */
import type {
  CopyDocument,
  KeyContents,
  InspectedKey,
  KeyFields,
} from "#src/gateway/http/key-documents.ts";
import { ApiError, getJson, postJson, request } from "../../api/client.ts";
import { base64Url, type Bytes, bytesOf, isTupleName, nameOf, unescapeKey } from "./bytes.ts";
import type { BucketSettings } from "#src/core/model/ring/catalogue.ts";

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

export interface KeySearch {
  readonly prefix: string;
  /** Applies to a range. */
  readonly isReversed: boolean;
}

export interface KeyListing {
  readonly keys: readonly { readonly name: string; readonly type: KeyContents["type"] }[];
  readonly next: string | null;
}

export interface KeyRead extends InspectedKey {
  /** The value of `performance.now()` from which `ttlMs` counts. */
  readonly readAt: number;
}

interface ScanLine {
  readonly type?: KeyContents["type"];
  readonly next?: string | null;
  readonly error?: Pick<ApiError, "code" | "message" | "hint">;
}

const PAGE_KEYS = 50;
const WHOLE_BUCKET_TIMEOUT_MS = 3_600_000;

/** A prefix that is a tuple selects a range. Others select a scan, which repairs nothing. */
export async function listKeys(
  ref: BucketRef,
  search: KeySearch,
  cursor = "",
): Promise<KeyListing> {
  const { prefix, isReversed } = search;
  const query = { values: "false", limit: `${PAGE_KEYS}`, prefix, cursor };
  const url = isTupleName(prefix)
    ? urlOf("range", ref, { ...query, reverse: `${isReversed}` })
    : urlOf("kv", ref, query);
  const body = await (await request(url)).text();
  const lines = body
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as ScanLine & KeyFields);
  const { next, error } = lines.pop()!;
  if (error !== undefined) throw new ApiError(error.code, error.message, error.hint, 200);
  if (next === undefined) throw new Error("the list of keys was truncated; refresh it");
  return { keys: lines.map((line) => ({ name: nameOf(line), type: line.type ?? "value" })), next };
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

export interface BatchWrite {
  readonly type: "put" | "delete";
  /** The key as a JSON array. */
  readonly tuple: string;
  readonly value: string;
}

export async function writeAtomicBatch(
  ref: BucketRef,
  writes: readonly BatchWrite[],
): Promise<void> {
  const { bucket, consistency, isLinearizable } = ref;
  const level = consistency === "" ? "" : `?consistency=${consistency}`;
  const items = writes.map(({ type, tuple, value }, index) => {
    try {
      return { type, tuple: JSON.parse(tuple) as unknown, ...(type === "put" && { text: value }) };
    } catch {
      throw new Error(`tuple ${index + 1} must be a JSON array, such as ["ada",17]`);
    }
  });
  await request(`v1/atomic-batch${isLinearizable ? "?mode=linearizable" : level}`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ bucket, items }),
  });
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

/** The path is in base64url, because a browser would remove the names `.` and `..` from it. */
function urlOf(route: string, ref: BucketRef | KeyTarget, query = {}): string {
  const isTuple = "name" in ref && isTupleName(ref.name);
  const names = [bytesOf(ref.bucket)];
  if ("name" in ref) names.push(isTuple ? bytesOf(ref.name) : unescapeKey(ref.name));
  const tuple = isTuple ? "true" : "";
  const { isLinearizable, consistency } = ref;
  const all = {
    path: "base64url",
    mode: isLinearizable ? "linearizable" : "",
    consistency,
    tuple,
    ...query,
  };
  const params = new URLSearchParams(Object.entries(all).filter(([, value]) => value !== ""));
  return `v1/${route}/${names.map(base64Url).join("/")}?${params}`;
}

export function loadSettings(bucket: string): Promise<BucketSettings> {
  return getJson(settingsUrl(bucket));
}

/** `null` removes a setting. */
export async function changeSettings(bucket: string, change: object): Promise<void> {
  const headers = { "content-type": "application/json" };
  await request(settingsUrl(bucket), { method: "PATCH", headers, body: JSON.stringify(change) });
}

export async function countKeys({ bucket, isLinearizable }: BucketRef): Promise<number> {
  const mode = isLinearizable ? "&mode=linearizable" : "";
  const url = `${bucketPath(bucket)}/count?path=base64url${mode}`;
  return (await getJson<{ count: number }>(url, { timeoutMs: WHOLE_BUCKET_TIMEOUT_MS })).count;
}

export async function dropBucket(bucket: string): Promise<void> {
  const url = `${bucketPath(bucket)}?path=base64url`;
  await request(url, { method: "DELETE", timeoutMs: WHOLE_BUCKET_TIMEOUT_MS });
}

function bucketPath(bucket: string): string {
  return `v1/buckets/${base64Url(bytesOf(bucket))}`;
}

function settingsUrl(bucket: string): string {
  return `${bucketPath(bucket)}/settings?path=base64url`;
}
