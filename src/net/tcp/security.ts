/**
 * What a process does about strangers on the wire, where it does something: TLS, in `tls/`. The
 * sockets that come out of it carry frames like any other.
 *
 *     dial ─────▶ certificates are shown ──▶ greeting ──▶ judge: is it who it says it is?
 *     entrance ─▶ certificates are shown ──▶ refuseStranger ──▶ greeting ──▶ judge
 */
import type { LookupFunction, Socket } from "node:net";
import type { Greeting } from "../../core/wire/greeting.ts";
import type { Refusal } from "../../core/wire/refusal.ts";

export interface Destination {
  readonly host: string;
  readonly port: number;
  readonly lookup?: LookupFunction;
}

/** What connections come to when they have shown what they have. */
export interface Door {
  onSocket(socket: Socket): void;
  /** It ended before that. */
  onFailure(remote: string, reason: string): void;
}

export interface Entrance {
  take(socket: Socket): void;
  /** Ends those that have not come to the door. */
  close(): void;
}

export interface Security {
  /** When our own certificate expires; nothing for who has none. */
  readonly until: Date | undefined;
  /** What is written before the other side has shown its certificate waits for that. */
  dial(to: Destination): Socket;
  /** Whoever is silent for so long is turned away. */
  entrance(door: Door, timeoutMs: number): Entrance;
  /** Why somebody who has come to the door is not even greeted. */
  refuseStranger(socket: Socket): Refusal | undefined;
  /** What speaks against this greeting on this socket. */
  judge(socket: Socket, theirs: Greeting): Refusal | undefined;
  /** For a person: what went wrong. */
  explain(error: Error): string;
}
