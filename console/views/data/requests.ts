/** The requests of the Data view. Every write carries the context or version that was read. */
import type {
  CopyDocument,
  KeyContents,
  InspectedKey,
  TextOrBytes,
} from "#src/gateway/http/key-documents.ts";
import { ApiError, getJson, request } from "../../api/client.ts";
import { base64Url, type Bytes, bytesOf, escapeKey, unescapeKey } from "./bytes.ts";

export interface BucketRef {
  readonly bucket: string;
  readonly isCas: boolean;
  /** Empty for the cluster's default. */
  readonly consistency: string;
}

export interface KeyTarget extends BucketRef {
  /** The key as `escapeKey` returns it. */
  readonly name: string;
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
  readonly key?: TextOrBytes;
  readonly type?: KeyContents["type"];
  readonly next?: string | null;
  readonly error?: Pick<ApiError, "code" | "message" | "hint">;
}

const PAGE_KEYS = 50;

/** Reads no values, so browsing does not trigger read repair. */
export async function listKeys(ref: BucketRef, prefix: string, cursor = ""): Promise<KeyListing> {
  const query = { values: "false", limit: `${PAGE_KEYS}`, prefix, cursor };
  const body = await (await request(urlOf("kv", ref, query))).text();
  const lines = body
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as ScanLine);
  const { next, error } = lines.pop()!;
  if (error !== undefined) throw new ApiError(error.code, error.message, error.hint, 200);
  if (next === undefined) throw new Error("the list of keys was truncated; refresh it");
  return { keys: lines.map(({ key, type = "value" }) => ({ name: escapeKey(key!), type })), next };
}

export async function readKey(target: KeyTarget): Promise<KeyRead> {
  return { ...(await getJson<InspectedKey>(urlOf("inspect", target))), readAt: performance.now() };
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

function remainingTtlMs({ ttlMs, readAt }: KeyRead): number {
  const remainingMs = (ttlMs ?? Infinity) - (performance.now() - readAt);
  if (remainingMs > 0) return remainingMs;
  throw new Error("the key has expired since it was read; set a new TTL to store it again");
}

function preconditionOf({ isCas }: KeyTarget, { context }: KeyRead): Record<string, string> {
  return isCas ? { "if-match": `"${context}"` } : { "gramme-context": context };
}

/** The path is in base64url, because a browser would remove the names `.` and `..` from it. */
function urlOf(route: string, ref: BucketRef | KeyTarget, query = {}): string {
  const names = [bytesOf(ref.bucket), ...("name" in ref ? [unescapeKey(ref.name)] : [])];
  const { isCas, consistency } = ref;
  const all = { path: "base64url", mode: isCas ? "cas" : "", consistency, ...query };
  const params = new URLSearchParams(Object.entries(all).filter(([, value]) => value !== ""));
  return `v1/${route}/${names.map(base64Url).join("/")}?${params}`;
}
