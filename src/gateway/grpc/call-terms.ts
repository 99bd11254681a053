/**
 * What a call may say beside its key and value, and how that becomes the options of the client
 * library, which checks them: what a call cannot use is refused by name.
 */
import type { HandlerContext } from "@connectrpc/connect";
import type { Bucket } from "../../client/api/bucket.ts";
import { BUCKET_DEFAULT } from "../../client/api/buckets.ts";
import type { CallOptions, DeleteOptions, OwnerCount } from "../../client/request/call-options.ts";
import { Context } from "../../client/request/context.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { Backstage, WireMode } from "../backend/backstage.ts";
import { passIn, traceIn } from "./admission.ts";
import { Level, Mode, type Owners, type Terms } from "./generated/gramme/v1/call_pb.ts";

/** Who the caller is, how long he waits, and whether he still does. */
export type CallScope = Pick<HandlerContext, "values" | "signal" | "timeoutMs">;

interface AtBucket {
  /** Nothing for the default one. */
  readonly bucket: string;
  readonly terms?: Terms | undefined;
}

type Told = Omit<DeleteOptions, "context" | "ifVersion">;

const TIMEOUT_MS_MAX = 600_000;

const LEVELS: Readonly<Record<Level, CallOptions["consistency"]>> = {
  [Level.UNSPECIFIED]: undefined,
  [Level.ONE]: "one",
  [Level.QUORUM]: "quorum",
  [Level.ALL]: "all",
};

const MODES: Readonly<Record<Mode, WireMode>> = {
  [Mode.UNSPECIFIED]: "overwrite",
  [Mode.OVERWRITE]: "overwrite",
  [Mode.SIBLINGS]: "siblings",
  [Mode.LWW]: "lww",
  [Mode.CAS]: "cas",
};

/** The bucket that a call means, as its caller may use it. */
export function bucketFor(
  backstage: Backstage,
  { bucket, terms }: AtBucket,
  scope: CallScope,
): Bucket<Uint8Array> {
  return backstage.bucket(bucket || BUCKET_DEFAULT, modeIn(terms), passIn(scope));
}

function modeIn(terms: Terms | undefined): WireMode {
  const mode = MODES[terms?.mode ?? Mode.UNSPECIFIED];
  if (mode !== undefined) return mode;
  throw new GrammeError("INVALID_ARGUMENT", `there is no mode ${terms?.mode}`);
}

/** Only what was said: an option that is there counts as one. */
export function optionsIn(terms: Terms | undefined, scope: CallScope): Told {
  const { signal, timeoutMs } = scope;
  const traceparent = traceIn(scope);
  const left = timeoutMs();
  const deadline = left === undefined ? {} : { timeoutMs: atMost(TIMEOUT_MS_MAX, left) };
  if (terms === undefined) return { signal, traceparent, ...deadline };
  const { consistency, r, pr, w, pw, session, timeoutMs: asked } = terms;
  return {
    signal,
    traceparent,
    ...deadline,
    ...(asked === 0 ? {} : { timeoutMs: atMost(left ?? asked, asked) }),
    ...(consistency === Level.UNSPECIFIED ? {} : { consistency: levelIn(consistency) }),
    ...(session ? { session } : {}),
    ...(r === undefined ? {} : { r: countIn(r) }),
    ...(pr === undefined ? {} : { pr: countIn(pr) }),
    ...(w === undefined ? {} : { w: countIn(w) }),
    ...(pw === undefined ? {} : { pw: countIn(pw) }),
  };
}

/** Of no bytes there is none. */
export function contextIn(context: Uint8Array): { readonly context?: Context } {
  return context.length === 0 ? {} : { context: new Context(plain(context)) };
}

export function ttlIn(ttlMs: bigint): { readonly ttlMs?: number } {
  return ttlMs === 0n ? {} : { ttlMs: Number(ttlMs) };
}

/** The store's bytes are of one shape, and a Buffer's `slice` means something else. */
function plain(given: Uint8Array): Uint8Array {
  return new Uint8Array(given.buffer, given.byteOffset, given.length);
}

/** A deadline that has just passed still is one. */
function atMost(max: number, timeoutMs: number): number {
  return Math.max(1, Math.min(max, timeoutMs));
}

function countIn({ owners }: Owners): OwnerCount | undefined {
  return owners.case === "level" ? levelIn(owners.value) : owners.value;
}

function levelIn(level: Level): CallOptions["consistency"] {
  if (level in LEVELS) return LEVELS[level];
  throw new GrammeError("INVALID_ARGUMENT", `there is no level ${level}`);
}
