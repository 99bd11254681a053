/**
 * Preloaded into a node with `node --import`. Appends each tombstone collection and each pruning to
 * the file named by CHAOS_GC_LOG, which `gc-log.ts` reads.
 *
 * The write is synchronous, so a node that is killed has logged every removal that it performed.
 */
import { subscribe } from "node:diagnostics_channel";
import { appendFileSync } from "node:fs";
import type { NodeEvent } from "#src/server/runtime/events.ts";

const file = process.env["CHAOS_GC_LOG"]!;

subscribe("gramme:event", (message) => {
  const event = message as NodeEvent;
  if (event.kind !== "tombstone-collected" && event.kind !== "vector-pruned") return;
  const monotonicMs = Number(process.hrtime.bigint() / 1_000n) / 1_000;
  appendFileSync(file, `${JSON.stringify({ monotonicMs, event })}\n`);
});
