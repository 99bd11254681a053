/** An input that waits before the node handles it, either for its rows or for the layout. */
import type { NodeId } from "../model/node-id.ts";
import type { Forwarded } from "../protocol/messages.ts";
import type { ClientRequest } from "../protocol/requests.ts";
import type { Message } from "./messages.ts";

export type HeldRequest =
  | { readonly kind: "request"; readonly request: ClientRequest }
  | { readonly kind: "forwarded"; readonly forwarded: Forwarded };

export type HeldInput =
  | HeldRequest
  | { readonly kind: "message"; readonly from: NodeId; readonly message: Message };

export function requestOf(input: HeldRequest): ClientRequest {
  return input.kind === "request" ? input.request : input.forwarded.request;
}

/** A plan sees values as of the time in its request, so that time must not be stale. */
export function afterWaiting(input: HeldRequest, timeoutMs: number, wallMs: number): HeldRequest {
  const request = { ...requestOf(input), wallMs, timeoutMs };
  if (input.kind === "request") return { kind: "request", request };
  return { kind: "forwarded", forwarded: { ...input.forwarded, request } };
}
