/**
 * What a remote client may spend and how long it waits: default and unit. The bounds are checked
 * where the public API takes them from a user.
 */
import type { TlsFiles } from "../../net/tls/credentials.ts";
import { GrammeError } from "../request/gramme-error.ts";

export interface RemoteOptions {
  /**
   * Paths of PEM files: `ca` for whom to believe, and a certificate of its own with its key, unless
   * the nodes let in anybody. Without it connections are plain TCP.
   */
  readonly tls?: TlsFiles;
  /** Empty for whatever cluster the seeds are of. */
  readonly clusterId: string;
  /** For the seeds to tell the layout, and for a node to tell its status. */
  readonly connectTimeoutMs: number;
  /** From a dial to the greeting that answers it. */
  readonly handshakeTimeoutMs: number;
  /** For a request that does not say. */
  readonly requestTimeoutMs: number;
  /** Requests that may be open at a time, and the bytes of their keys, values and contexts. */
  readonly inFlightMax: number;
  readonly inFlightBytesMax: number;
  readonly valueBytesMax: number;
  /** The longest answer: all siblings of a value travel in one. */
  readonly frameBytesMax: number;
  /** Between two dials of one address: the shortest and the longest wait. */
  readonly reconnectDelayMsMin: number;
  readonly reconnectDelayMsMax: number;
  /** How long `close` waits for the requests that are open. */
  readonly drainMs: number;
}

const MIB = 1024 * 1024;

export const DEFAULT_REMOTE_OPTIONS: RemoteOptions = {
  clusterId: "",
  connectTimeoutMs: 5_000,
  handshakeTimeoutMs: 5_000,
  requestTimeoutMs: 1_000,
  inFlightMax: 65_536,
  inFlightBytesMax: 256 * MIB,
  valueBytesMax: 16 * MIB,
  frameBytesMax: 256 * MIB,
  reconnectDelayMsMin: 50,
  reconnectDelayMsMax: 1_000,
  drainMs: 5_000,
};

/**
 * What a user may set for a remote client, and between which bounds. An unknown or impossible
 * setting is refused by name.
 */

interface Bound {
  readonly min: number;
  readonly max: number;
}

const TLS_FIELDS: ReadonlySet<string> = new Set(["cert", "key", "ca"]);
const CLUSTER_ID = /^[A-Za-z0-9._-]{0,64}$/;

const BOUNDS: { readonly [Field in Exclude<keyof RemoteOptions, "clusterId" | "tls">]: Bound } = {
  connectTimeoutMs: { min: 1, max: 600_000 },
  handshakeTimeoutMs: { min: 1, max: 600_000 },
  requestTimeoutMs: { min: 1, max: 600_000 },
  inFlightMax: { min: 1, max: 1_000_000 },
  inFlightBytesMax: { min: 64 * 1024, max: 16 * 1024 * MIB },
  valueBytesMax: { min: 1, max: 64 * MIB },
  frameBytesMax: { min: 128 * 1024, max: 1024 * MIB },
  reconnectDelayMsMin: { min: 1, max: 600_000 },
  reconnectDelayMsMax: { min: 1, max: 600_000 },
  drainMs: { min: 0, max: 600_000 },
};

/** Throws for the first setting that cannot be. */
export function checkRemoteOptions(options: Partial<RemoteOptions>): void {
  for (const [field, value] of Object.entries(options)) {
    if (field === "clusterId") checkClusterId(value);
    else if (field === "tls") checkTls(value);
    else if (Object.hasOwn(BOUNDS, field)) checkNumber(field as keyof typeof BOUNDS, value);
    else throw unknownSetting(field);
  }
}

function checkNumber(field: keyof typeof BOUNDS, value: unknown): void {
  const { min, max } = BOUNDS[field];
  if (Number.isInteger(value) && (value as number) >= min && (value as number) <= max) return;
  const problem = `${field} must be an integer from ${min} to ${max}, got ${String(value)}`;
  throw new GrammeError("INVALID_ARGUMENT", problem, { hint: "Leave it out for the default" });
}

function checkClusterId(value: unknown): void {
  if (typeof value === "string" && CLUSTER_ID.test(value)) return;
  const problem = "clusterId must have at most 64 characters of A-Z a-z 0-9 . _ -";
  throw new GrammeError("INVALID_ARGUMENT", problem, { hint: "Leave it out to take any cluster" });
}

function checkTls(value: unknown): void {
  const paths = Object.entries(value ?? {});
  const isKnown = paths.every(
    ([field, path]) => TLS_FIELDS.has(field) && typeof path === "string" && path !== "",
  );
  const { cert, key, ca } = Object.fromEntries(paths) as Record<string, unknown>;
  const isComplete = ca !== undefined && (cert === undefined) === (key === undefined);
  if (value === undefined || (isKnown && isComplete)) return;
  const problem = "tls needs the path of a PEM file in ca, and in cert and key or in neither";
  const hint = 'Write it like { ca: "ca.crt", cert: "client-app.crt", key: "client-app.key" }';
  throw new GrammeError("INVALID_ARGUMENT", problem, { hint });
}

function unknownSetting(field: string): GrammeError {
  const hint = `Known are clusterId, tls, ${Object.keys(BOUNDS).join(", ")}`;
  return new GrammeError("INVALID_ARGUMENT", `there is no setting ${field} of a client`, { hint });
}
