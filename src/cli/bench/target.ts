/**
 * Benchmark targets: the interface for sending load over one protocol, a connection pool, and the
 * target for the native protocol.
 */
import type { RequestBackend } from "../../client/request/backend.ts";
import { keyOf } from "../../core/model/keys/key.ts";
import { clientRequest, type Level } from "../../core/protocol/requests.ts";
import type { Address } from "../../net/tcp/address.ts";

/** Receives the failure code, or undefined on success. */
export type OnResponse = (failure: string | undefined) => void;

export interface BenchTarget {
  /** Calls `onResponse` exactly once, and never synchronously. */
  send(isPut: boolean, key: number, onResponse: OnResponse): void;
  close(): void;
}

export interface Workload {
  /** The default is `BUCKET`. Only a Dynamo bucket takes other levels than "default". */
  readonly bucket?: string | undefined;
  readonly keys: number;
  readonly value: Uint8Array;
  readonly r: Level;
  readonly w: Level;
}

/** Options for connecting to a gateway. */
export interface ConnectionOptions {
  readonly addresses: readonly Address[];
  readonly connections: number;
  /** A connection that is idle for this long is treated as lost. */
  readonly timeoutMs: number;
  readonly token?: string | undefined;
  /** Trusted CA certificates. Setting them enables TLS. */
  readonly ca?: Buffer | undefined;
}

/** It is linearizable, like every named bucket that is not declared. */
export const BUCKET = "gramme.bench";
export const CONNECTION_LOST = "CONNECTION_LOST";

/** The prefix identifies benchmark keys on a Redis server, which has no buckets. */
export function keyName(key: number): string {
  return `bench:${key}`;
}

/** A connection that opens on demand and moves to the next address after it is lost. */
export interface BenchConnection extends BenchTarget {
  readonly inFlight: number;
}

/** Sends each request on the connection with the fewest requests in flight. */
export function connectionPool(
  { addresses, connections }: ConnectionOptions,
  create: (next: () => Address) => BenchConnection,
): BenchTarget {
  const pool = Array.from({ length: connections }, (_, index) => {
    let dials = index;
    return create(() => addresses[dials++ % addresses.length]!);
  });
  let cursor = 0;
  return {
    send: (isPut, key, onResponse) => {
      let best = pool[cursor++ % connections]!;
      for (const connection of pool) if (connection.inFlight < best.inFlight) best = connection;
      best.send(isPut, key, onResponse);
    },
    close: () => {
      for (const connection of pool) connection.close();
    },
  };
}

/** Submits requests directly to the client backend, avoiding the overhead of promises. */

export function nativeTarget(
  backend: RequestBackend,
  { bucket = BUCKET, keys: length, value, r, w }: Workload,
  timeoutMs = 0,
): BenchTarget {
  const keys = Array.from({ length }, (_, index) => keyOf(bucket, keyName(index)));
  // Requests are immutable and reusable. Building them up front keeps that cost out of the result.
  const puts = keys.map((key) => clientRequest({ operation: "put", key, value, r, w, timeoutMs }));
  const gets = keys.map((key) => clientRequest({ operation: "get", key, r, w, timeoutMs }));
  return {
    send: (isPut, key, onResponse) => {
      backend.submit((isPut ? puts : gets)[key]!, (outcome) => {
        onResponse(outcome.kind === "failed" ? outcome.code : undefined);
      });
    },
    close: () => void backend.close(),
  };
}
