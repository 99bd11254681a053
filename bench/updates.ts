/**
 * Measures `update` under contention on three node processes with default settings.
 *
 *     increments   separate clients increment one key; the total shows any lost update
 *     races        one client deletes a key while another refreshes it; no key may stay alive
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { json, type Store } from "gramme";
import { connect } from "gramme/client";
import { type Nodes, startNodes } from "./nodes.ts";

export interface UpdatesResult {
  readonly clients: number;
  readonly increments: number;
  readonly total: number;
  readonly incrementsPerSecond: number;
  readonly races: number;
  /** The races in which the update wrote before the delete. */
  readonly refreshed: number;
  readonly keysAlive: number;
}

const CLIENTS = 8;
const INCREMENTS_PER_CLIENT = 100;

export async function benchUpdates(races: number): Promise<UpdatesResult> {
  const dir = await mkdtemp(join(tmpdir(), "gramme-updates-"));
  const stores: Store[] = [];
  let nodes: Nodes | undefined = undefined;
  try {
    nodes = await startNodes(dir);
    for (let index = 0; index < CLIENTS; index++) {
      stores.push(await connect([nodes.addresses[index % nodes.addresses.length]!]));
    }
    return { ...(await increment(stores)), ...(await race(stores, races)) };
  } finally {
    await Promise.all(stores.map((store) => store.close()));
    await nodes?.stop();
    await rm(dir, { recursive: true, force: true });
  }
}

export function formatUpdates(result: UpdatesResult): string {
  const { clients, increments, total, incrementsPerSecond, races, refreshed, keysAlive } = result;
  return (
    `${increments} increments by ${clients} clients: total ${total}, ${incrementsPerSecond}/s\n` +
    `${races} races of delete and update: ${keysAlive} keys alive, ${refreshed} refreshed first`
  );
}

async function increment(
  stores: readonly Store[],
): Promise<Pick<UpdatesResult, "clients" | "increments" | "total" | "incrementsPerSecond">> {
  const buckets = stores.map((store) => store.bucket("counts", json<number>()));
  const startedAt = performance.now();
  await Promise.all(
    buckets.map(async (counts) => {
      for (let done = 0; done < INCREMENTS_PER_CLIENT; done++) {
        await counts.update("total", (count = 0) => count + 1);
      }
    }),
  );
  const increments = CLIENTS * INCREMENTS_PER_CLIENT;
  const incrementsPerSecond = Math.round((1_000 * increments) / (performance.now() - startedAt));
  const total = (await buckets[0]!.get("total")) ?? 0;
  return { clients: CLIENTS, increments, total, incrementsPerSecond };
}

async function race(
  stores: readonly Store[],
  races: number,
): Promise<Pick<UpdatesResult, "races" | "refreshed" | "keysAlive">> {
  const buckets = stores.map((store) => store.bucket("sessions", json<{ uses: number }>()));
  let refreshed = 0;
  let keysAlive = 0;
  for (let index = 0; index < races; index++) {
    const key = `session-${index}`;
    const [updater, deleter] = [buckets[index % CLIENTS]!, buckets[(index + 1) % CLIENTS]!];
    await updater.put(key, { uses: 0 });
    // The delete starts with the update's read, just before its write, or just after it.
    let deleting = index % 3 === 0 ? deleter.delete(key) : undefined;
    const session = await updater.update(key, (current) => {
      const defer = index % 3 === 1 ? queueMicrotask : (run: () => void) => process.nextTick(run);
      deleting ??= new Promise((resolve) => defer(() => resolve(deleter.delete(key))));
      return current && { uses: current.uses + 1 };
    });
    await deleting;
    if (session !== undefined) refreshed++;
    if (await updater.has(key, { r: "all" })) keysAlive++;
  }
  return { races, refreshed, keysAlive };
}
