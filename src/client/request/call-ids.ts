/** Gives writes their call IDs, and learns from the nodes that refuse one. */
import type { Layout } from "../../core/model/ring/layout.ts";
import { type ClientRequest, takesCallId } from "../../core/protocol/requests.ts";
import type { CallFailure } from "../../core/retry/call-outcome.ts";
import type { RequestBackend } from "./backend.ts";
import { catalogueOf } from "./declared-settings.ts";

/**
 * How far the time of the nodes is ahead of that of the backend. All connections of a gateway have
 * the same layout, and so share what one of them learns.
 */
const OFFSETS_MS = new WeakMap<Layout, number>();

/** Returns the time for the call ID of a request, or undefined if it takes none. */
export function callTimeOf(backend: RequestBackend, request: ClientRequest): number | undefined {
  const layout = backend.layout?.();
  if (!takesCallId(request, catalogueOf(backend))) return undefined;
  return wallMsOf(backend) + ((layout && OFFSETS_MS.get(layout)) ?? 0);
}

export function onStaleCall(backend: RequestBackend, { needed, got }: CallFailure): void {
  const layout = backend.layout?.();
  if (layout !== undefined && needed > 0) OFFSETS_MS.set(layout, got - wallMsOf(backend));
}

export function wallMsOf(backend: RequestBackend): number {
  return backend.wallMs?.() ?? Date.now();
}
