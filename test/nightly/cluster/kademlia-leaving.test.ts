/** Nodes leave and join a Kademlia cluster without any command. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connectKademlia } from "gramme";
import { at, freePorts } from "../../support/ports.ts";
import { PATIENT, Processes } from "./kademlia-processes.ts";

test("kademlia: every key stays readable when two memory nodes leave and two join", async () => {
  const [seed = "", ...others] = (await freePorts(6)).map(at);
  await using cluster = new Processes();
  cluster.start(seed, ["--memory"]);
  for (const address of others.slice(0, 3)) cluster.start(address, ["--memory", "--seeds", seed]);
  await cluster.untilSettled();
  await using db = await connectKademlia([seed], PATIENT);
  const keys = Array.from({ length: 200 }, (_, index) => `key ${index}`);
  for (const key of keys) await db.put(key, key);

  const left = await Promise.all(others.slice(0, 2).map((each) => cluster.stop(each, "SIGTERM")));
  for (const { log, process } of left) {
    assert.match(log, /^leave-started [^]*^removed /m);
    assert.equal(process.exitCode, 0);
  }
  for (const address of others.slice(3)) cluster.start(address, ["--memory", "--seeds", seed]);
  for (const key of keys) assert.equal(await db.get(key), key);
  await cluster.untilSettled();
  for (const key of keys) assert.equal(await db.get(key, { r: "all" }), key);
});
