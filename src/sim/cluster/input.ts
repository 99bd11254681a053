/** What a simulated process is given, in turn: events of the run, and what its own disk says. */
import type { Message } from "../../core/node/messages.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { COMPLETE, type ScheduledEvent } from "./scheduler.ts";

export const REQUEST = 5;
/** The other end of a write: the disk had no room. */
export const REFUSE = 6;
/** The storage does something within the process. */
export const STORE = 7;

export type InputKind = ScheduledEvent["kind"] | typeof REQUEST | typeof REFUSE | typeof STORE;

export interface Input {
  readonly kind: InputKind;
  readonly source: number;
  readonly token: number;
  readonly message: Message | undefined;
  readonly request: ClientRequest | undefined;
  readonly store: (() => void) | undefined;
}

export function describeInput(
  kind: InputKind,
  message: Message | undefined,
  request: ClientRequest | undefined,
): string {
  if (message !== undefined) return `message ${message.kind}`;
  if (request !== undefined) return `request ${request.operation} ${request.key}`;
  if (kind === REFUSE) return "disk refusal";
  return kind === COMPLETE ? "disk completion" : "deadline";
}
