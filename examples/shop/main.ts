/**
 * Runs the shop's web server and its workers. Start it with `npm run shop`. To run several of these
 * processes, give each its own PORT.
 */
import { once } from "node:events";
import type { Response } from "express";
import { connect } from "gramme/client";
import { openShop } from "./data.ts";
import { createApp } from "./routes.ts";

const { PORT = "3000", GRAMME_NODE = "127.0.0.1:7400,127.0.0.1:7401,127.0.0.1:7402" } = process.env;

const db = await connect(GRAMME_NODE.split(","));
const shop = await openShop(db);
const feeds = await shop.watch();
const listeners = new Set<Response>();

/** All pages share the feeds. An event has no content, so it reveals nothing about other users. */
async function notifyPages(feed: (typeof feeds)[number]) {
  for await (const { changes } of feed.batches()) {
    if (changes.length > 0) for (const listener of listeners) listener.write("data: changed\n\n");
  }
}

// Closing the store gives the running jobs back, so another process can take them at once.
for (const signal of ["SIGINT", "SIGTERM"]) {
  process.once(signal, () => void db.close().then(() => process.exit()));
}

await once(createApp(shop, listeners).listen(Number(PORT), "127.0.0.1"), "listening");
console.log(`Open the shop: http://127.0.0.1:${PORT}/`);
await Promise.all([...shop.runWorkers(), ...feeds.map(notifyPages)]);
