/**
 * Preloaded into a node with `node --import`. Appends the events that the checkers need to the
 * file named by CHAOS_EVENT_LOG, which `event-log.ts` reads.
 *
 * The write is synchronous, so a node that is killed has logged every removal that it performed.
 */
import { subscribe } from "node:diagnostics_channel";
import { appendFileSync } from "node:fs";
import type { NodeEvent } from "#src/server/runtime/events.ts";
import type { LoggedEvent } from "./event-log.ts";

const KINDS: ReadonlySet<string> = new Set<LoggedEvent["kind"]>([
  "tombstone-collected",
  "vector-pruned",
]);
const file = process.env["CHAOS_EVENT_LOG"]!;

subscribe("gramme:event", (message) => {
  const event = message as NodeEvent;
  if (!KINDS.has(event.kind)) return;
  const monotonicMs = Number(process.hrtime.bigint() / 1_000n) / 1_000;
  appendFileSync(file, `${JSON.stringify({ monotonicMs, event })}\n`);
});
