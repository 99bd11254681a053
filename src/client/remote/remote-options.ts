/** The options of a remote client, with their defaults and validation. */
import { REGION_PATTERN } from "../../core/model/ring/regions.ts";
import { tokenName } from "../../net/auth/token.ts";
import type { TlsFiles } from "../../net/tls/credentials.ts";
import { invalidOption } from "../request/call-options.ts";
import { DEFAULT_CALL_LIMITS } from "../request/call-queue.ts";
import { GrammeError } from "../request/gramme-error.ts";

/** Options for {@link connect} and `open({ cluster })`. Each one can be omitted. */
export interface RemoteOptions {
  /**
   * Enables TLS. `cert` and `key` are required unless the nodes accept clients without a
   * certificate. The default is plain TCP.
   */
  readonly tls?: TlsFiles;
  /**
   * An access token from `gramme tokens create`, for nodes that require one. Calls that its grants
   * do not cover fail with `FORBIDDEN`. Without TLS, it is sent in plain text.
   *
   * The client calls a function when it connects, and again whenever a node refuses the token or
   * a call. If the function returns another token, the client reconnects and repeats the call.
   */
  readonly token?: string | (() => string | PromiseLike<string>) | undefined;
  /**
   * The region to which requests go while any of its nodes is reachable. The default is the region
   * of the first node that responds. It is ignored if the cluster has no regions.
   */
  readonly region?: string | undefined;
  /** The expected cluster ID. The default, an empty string, accepts the cluster of the seeds. */
  readonly clusterId: string;
  /** The time limit for the initial connection and for status requests. The default is 5,000. */
  readonly connectTimeoutMs: number;
  /** The time limit for one dial and its handshake. The default is 5,000. */
  readonly handshakeTimeoutMs: number;
  /** The time limit for each attempt of a call without `timeoutMs`. The default is 1,000. */
  readonly requestTimeoutMs: number;
  /** The maximum number of calls that run at once. Others wait. The default is 1,024. */
  readonly inFlightMax: number;
  /** The maximum total size of running and waiting calls. The default is 256 MiB. */
  readonly inFlightBytesMax: number;
  /** The largest value that the client sends. The default is 16 MiB. Nodes have their own limit. */
  readonly valueBytesMax: number;
  /** The largest response, which includes all siblings of a key. The default is 256 MiB. */
  readonly frameBytesMax: number;
  /** The initial backoff before redialing an address. The default is 50. */
  readonly reconnectDelayMsMin: number;
  /** The maximum backoff before redialing an address. The default is 1,000. */
  readonly reconnectDelayMsMax: number;
  /** The time that `close` waits for pending requests. The default is 5,000. */
  readonly drainMs: number;
}

const MIB = 1024 * 1024;

export const DEFAULT_REMOTE_OPTIONS: RemoteOptions = {
  clusterId: "",
  connectTimeoutMs: 5_000,
  handshakeTimeoutMs: 5_000,
  requestTimeoutMs: 1_000,
  ...DEFAULT_CALL_LIMITS,
  valueBytesMax: 16 * MIB,
  frameBytesMax: 256 * MIB,
  reconnectDelayMsMin: 50,
  reconnectDelayMsMax: 1_000,
};

/** The inclusive range of a numeric option. */

interface Bound {
  readonly min: number;
  readonly max: number;
}

const TLS_FIELDS: ReadonlySet<string> = new Set(["cert", "key", "ca"]);
const CLUSTER_ID = /^[A-Za-z0-9._-]{0,64}$/;

const BOUNDS: {
  readonly [Field in Exclude<keyof RemoteOptions, "clusterId" | "tls" | "token" | "region">]: Bound;
} = {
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

/** Throws `INVALID_ARGUMENT` for the first unknown or invalid option. */
export function checkRemoteOptions(options: Partial<RemoteOptions>): void {
  if (typeof options !== "object" || options === null) {
    throw invalidOption("the options for connect", "an object", options);
  }
  for (const [field, value] of Object.entries(options)) {
    if (field === "clusterId") checkClusterId(value);
    else if (field === "tls") checkTls(value);
    else if (field === "token") checkTokenOption(value);
    else if (field === "region") checkRegion(value);
    else if (Object.hasOwn(BOUNDS, field)) checkNumber(field as keyof typeof BOUNDS, value);
    else throw unknownSetting(field);
  }
}

function checkNumber(field: keyof typeof BOUNDS, value: unknown): void {
  const { min, max } = BOUNDS[field];
  if (Number.isInteger(value) && (value as number) >= min && (value as number) <= max) return;
  const problem = `${field} must be an integer from ${min} to ${max}, got ${String(value)}`;
  throw new GrammeError("INVALID_ARGUMENT", problem, { remedy: "Omit it to use the default" });
}

function checkClusterId(value: unknown): void {
  if (typeof value === "string" && CLUSTER_ID.test(value)) return;
  const problem = "clusterId must have at most 64 characters of A-Z a-z 0-9 . _ -";
  throw new GrammeError("INVALID_ARGUMENT", problem, { remedy: "Omit it to accept any cluster" });
}

function checkRegion(value: unknown): void {
  if (value === undefined || (typeof value === "string" && REGION_PATTERN.test(value))) return;
  const remedy = "Omit it to use the region of the first node that responds";
  throw new GrammeError("INVALID_ARGUMENT", "region must be a name like eu-west", { remedy });
}

function checkTokenOption(value: unknown): void {
  if (value !== undefined && typeof value !== "function") checkToken(value);
}

/** The error does not repeat the value, which may be a secret. */
export function checkToken(value: unknown): asserts value is string {
  if (typeof value === "string" && tokenName(value) !== undefined) return;
  throw new GrammeError("INVALID_ARGUMENT", "the token must have the form gramme_NAME_SECRET", {
    remedy: "Use the whole output of gramme tokens create",
  });
}

function checkTls(value: unknown): void {
  const paths = Object.entries(value ?? {});
  const isKnown = paths.every(
    ([field, path]) => TLS_FIELDS.has(field) && typeof path === "string" && path !== "",
  );
  const { cert, key, ca } = Object.fromEntries(paths) as Record<string, unknown>;
  const isComplete = ca !== undefined && (cert === undefined) === (key === undefined);
  if (value === undefined || (isKnown && isComplete)) return;
  const problem =
    "tls needs the path or content of a PEM file in ca, and either both or neither of cert and key";
  const remedy = 'For example: { ca: "ca.crt", cert: "client-app.crt", key: "client-app.key" }';
  throw new GrammeError("INVALID_ARGUMENT", problem, { remedy });
}

function unknownSetting(field: string): GrammeError {
  const known = `clusterId, tls, token, region, ${Object.keys(BOUNDS).join(", ")}`;
  const remedy = `Valid options are ${known}`;
  return new GrammeError("INVALID_ARGUMENT", `unknown client option ${field}`, { remedy });
}
