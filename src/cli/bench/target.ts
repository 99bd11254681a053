/** What a load is put on: a cluster, by one of its doors. */
import type { RequestBackend } from "../../client/request/backend.ts";
import { keyOf } from "../../core/model/ring/key.ts";
import { clientRequest, type Level } from "../../core/protocol/requests.ts";
import type { Address } from "../../net/tcp/address.ts";

/** With the code of a failure, or nothing. */
export type OnResponse = (failure: string | undefined) => void;

export interface BenchTarget {
  /** `answered` is called once, and never inside this call. */
  send(isPut: boolean, key: number, onResponse: OnResponse): void;
  close(): void;
}

export interface Workload {
  readonly keys: number;
  readonly value: Uint8Array;
  readonly r: Level;
  readonly w: Level;
}

/** Of a door for another protocol. */
export interface ConnectionOptions {
  readonly addresses: readonly Address[];
  readonly connections: number;
  /** A connection that answers nothing for so long is lost. */
  readonly timeoutMs: number;
  readonly token?: string | undefined;
  /** Authorities, for TLS. */
  readonly ca?: Buffer | undefined;
}

export const BUCKET = "gramme.bench";
export const CONNECTION_LOST = "CONNECTION_LOST";

/** A Redis has no buckets: there the name tells whose it is. */
export function keyName(key: number): string {
  return `bench:${key}`;
}

/** One connection, which is made when it is needed, and to the next address when it was lost. */
export interface BenchConnection extends BenchTarget {
  readonly inFlight: number;
}

/** Each request takes the connection that has the fewest open. */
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

/** Load through the door of the client, below promises, as a program that wants all throughput. */

export function nativeTarget(
  backend: RequestBackend,
  { keys: length, value, r, w }: Workload,
): BenchTarget {
  const keys = Array.from({ length }, (_, index) => keyOf(BUCKET, keyName(index)));
  // A request is a value and may be sent any number of times: making it is not what is measured.
  const puts = keys.map((key) => clientRequest({ operation: "put", key, value, r, w }));
  const gets = keys.map((key) => clientRequest({ operation: "get", key, r, w }));
  return {
    send: (isPut, key, onResponse) => {
      backend.submit((isPut ? puts : gets)[key]!, (outcome) => {
        onResponse(outcome.kind === "failed" ? outcome.code : undefined);
      });
    },
    close: () => void backend.close(),
  };
}
