/** Gives writes their call IDs, and learns from the nodes that refuse one. */
import type { Layout } from "../../core/model/ring/layout.ts";
import { LOW_DEFAULT, SLOPPY_DEFAULT } from "../../core/protocol/call-id.ts";
import {
  type ClientRequest,
  type QuorumDefaults,
  takesCallId,
} from "../../core/protocol/requests.ts";
import type { CallFailure } from "../../core/retry/call-outcome.ts";
import type { RequestBackend } from "./backend.ts";

interface Corrections {
  /** How far the time of the nodes is ahead of that of the backend. */
  offsetMs: number;
  /** Set if the default quorums of the nodes allow no call IDs. */
  defaults?: QuorumDefaults;
}

/** All connections of a gateway have the same layout, and so share what one of them learns. */
const CORRECTIONS = new WeakMap<Layout, Corrections>();

/** Returns the time for the call ID of a request, or undefined if it takes none. */
export function callTimeOf(backend: RequestBackend, request: ClientRequest): number | undefined {
  const layout = backend.layout?.();
  const corrections = layout && CORRECTIONS.get(layout);
  if (!takesCallId(request, layout, corrections?.defaults)) return undefined;
  return wallMsOf(backend) + (corrections?.offsetMs ?? 0);
}

export function onStaleCall(backend: RequestBackend, { needed, got }: CallFailure): void {
  const layout = backend.layout?.();
  if (layout === undefined) return;
  const corrections = CORRECTIONS.get(layout) ?? { offsetMs: 0 };
  if (needed > 0) corrections.offsetMs = got - wallMsOf(backend);
  else if (got === SLOPPY_DEFAULT) corrections.defaults = { w: "quorum", sloppyQuorums: true };
  else if (got === LOW_DEFAULT) corrections.defaults = { w: "one", sloppyQuorums: false };
  CORRECTIONS.set(layout, corrections);
}

export function wallMsOf(backend: RequestBackend): number {
  return backend.wallMs?.() ?? Date.now();
}
