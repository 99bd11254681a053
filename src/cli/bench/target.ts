/** What a load is put on: a cluster, by one of its doors. */
import type { Level } from "../../core/protocol/requests.ts";
import type { Address } from "../../net/tcp/address.ts";

/** With the code of a failure, or nothing. */
export type Answered = (failure: string | undefined) => void;

export interface Target {
  /** `answered` is called once, and never inside this call. */
  send(isPut: boolean, key: number, answered: Answered): void;
  close(): void;
}

export interface Asked {
  readonly keys: number;
  readonly value: Uint8Array;
  readonly r: Level;
  readonly w: Level;
}

/** Of a door for another protocol. */
export interface Way {
  readonly addresses: readonly Address[];
  readonly connections: number;
  /** A connection that answers nothing for so long is lost. */
  readonly timeoutMs: number;
  readonly token?: string | undefined;
  /** Authorities, for TLS. */
  readonly ca?: Buffer | undefined;
}

export const BUCKET = "gramme.bench";
export const LOST = "CONNECTION_LOST";

/** A Redis has no buckets: there the name tells whose it is. */
export function keyName(key: number): string {
  return `bench:${key}`;
}

/** One connection, which is made when it is needed, and to the next address when it was lost. */
export interface Lane extends Target {
  readonly open: number;
}

/** Each request takes the connection that has the fewest open. */
export function overLanes(
  { addresses, connections }: Way,
  make: (next: () => Address) => Lane,
): Target {
  const lanes = Array.from({ length: connections }, (_, index) => {
    let dials = index;
    return make(() => addresses[dials++ % addresses.length]!);
  });
  let turn = 0;
  return {
    send: (isPut, key, answered) => {
      let best = lanes[turn++ % connections]!;
      for (const lane of lanes) if (lane.open < best.open) best = lane;
      best.send(isPut, key, answered);
    },
    close: () => {
      for (const lane of lanes) lane.close();
    },
  };
}
