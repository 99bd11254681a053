/**
 * A client for a remote cluster. It fetches the layout from any node, then sends each request
 * directly to a replica of the key.
 *
 *     gramme dev                                            in one terminal
 *     node dist/examples/remote-client.js 127.0.0.1:7400    in another
 */
import { connect, json } from "gramme/client";

interface Reading {
  readonly celsius: number;
}

const addresses = process.argv.length > 2 ? process.argv.slice(2) : ["127.0.0.1:7400"];
await using db = await connect(addresses);

const { nodes, replicas } = db.layout();
console.log(`${nodes.length} nodes, ${replicas} replicas per key`);

// The option makes it a Dynamo bucket, in which each call can choose its consistency level.
const readings = db.bucket("readings", json<Reading>(), { conflicts: "newest" });
const { receipt } = await readings.put("kitchen", { celsius: 21.5 }, { w: "all" });
console.log(`${receipt.stored} replicas stored the write`);

// Read the same key at the weakest and the strongest consistency level.
console.log(await readings.get("kitchen", { consistency: "one", timeoutMs: 500 }));
console.log(await readings.get("kitchen", { consistency: "all" }));

// An AbortSignal cancels a call.
const controller = new AbortController();
const reading = readings.get("cellar", { signal: controller.signal });
controller.abort();
console.log(await reading.catch((error: { code: string }) => error.code));
