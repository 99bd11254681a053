/** A client process of `contention.ts`. It prints its counts as JSON. */
import { json } from "gramme";
import { connect } from "gramme/client";

export interface ContentionCounts {
  commits: number;
  runs: number;
  /** Unlike the counts, this includes the warm-up. */
  longestMs: number;
}

const [address, name, ...numbers] = process.argv.slice(2);
const [callers, from, until] = numbers.map(Number) as [number, number, number];
const store = await connect([address!]);
const bucket = store.bucket(name!, json<number>());
const counts: ContentionCounts = { commits: 0, runs: 0, longestMs: 0 };

async function incrementRepeatedly(): Promise<void> {
  while (Date.now() < until) {
    const startedAt = Date.now();
    let runs = 0;
    await bucket.transaction(async (tx) => {
      runs++;
      tx.put("total", ((await tx.get("total")) ?? 0) + 1);
    });
    const now = Date.now();
    counts.longestMs = Math.max(counts.longestMs, now - startedAt);
    if (now < from || now >= until) continue;
    counts.commits++;
    counts.runs += runs;
  }
}

await Promise.all(Array.from({ length: callers }, incrementRepeatedly));
await store.close();
console.log(JSON.stringify(counts));
