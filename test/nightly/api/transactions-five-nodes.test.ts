/** Transactions over several buckets, on five processes with default settings and slow links. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { connect, json } from "gramme/client";
import { temporaryDirectory } from "#src/server/disk/temporary-directory.fixture.ts";
import { RunningProcess } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";
import { TcpProxy } from "../../support/faults/tcp-proxy.ts";

const IDS = ["n0", "n1", "n2", "n3", "n4"];
const SHOWS = ["hamlet", "lear", "othello"];
const LINK_DELAY_MS = 10;
/** The test checks results, and must also pass on a busy machine. */
const TIMEOUT_MS = 60_000;

test("five nodes: each sale has one ticket while a leader is killed and returns", async (t) => {
  const nodes: RunningProcess[] = [];
  t.after(() => Promise.all(nodes.map((node) => node.stop("SIGKILL"))));
  const root = temporaryDirectory(t);
  const ports = await freePorts(2 * IDS.length);
  const addresses = ports.slice(IDS.length).map(at);
  for (const index of IDS.keys()) {
    const proxy = await TcpProxy.start(ports[IDS.length + index]!, ports[index]!);
    proxy.delayMs = LINK_DELAY_MS;
    t.after(() => proxy.close());
  }
  const peers = IDS.map((id, index) => `${id}=${addresses[index]}`).join(",");
  const start = async (id: string, index: number): Promise<void> => {
    const listen = ["--listen", at(ports[index]!), "--advertise", addresses[index]!];
    const own = ["--id", id, "--data-dir", join(root, id)];
    nodes[index] = await RunningProcess.start(["start", ...own, ...listen, "--peers", peers]);
  };
  await Promise.all(IDS.map(start));
  await using db = await connect(addresses);
  const [sold, tickets] = [db.bucket("sold", json<number>()), db.bucket("tickets", json<number>())];
  const read = async (): Promise<void> => {
    await sold.count();
  };
  await eventually("the start of the cluster", read, TIMEOUT_MS);

  const options = { timeoutMs: TIMEOUT_MS };
  const expected = new Map(SHOWS.map((show) => [show, [] as number[]]));
  let buyers = 0;
  const buy = async (show: string): Promise<void> => {
    const buyer = buyers++;
    const place = await db.transaction(async (tx) => {
      const count = (await tx.in(sold).get([show])) ?? 0;
      tx.in(sold).put([show], count + 1);
      tx.in(tickets).put([show, count], buyer);
      return count;
    }, options);
    assert.equal(expected.get(show)![place], undefined, "a place was sold twice");
    expected.get(show)![place] = buyer;
  };
  const round = (): Promise<unknown> => Promise.all([...SHOWS, ...SHOWS].map(buy));
  const faults = { haveEnded: false };
  const load = async (): Promise<void> => {
    while (!faults.haveEnded) await round();
  };
  const killAndRestart = async (): Promise<void> => {
    await round();
    const leader = sold.ownersOf([SHOWS[0]!])[0]!;
    await nodes[IDS.indexOf(leader)]!.stop("SIGKILL");
    await round();
    await start(leader, IDS.indexOf(leader));
    await round();
  };
  // A failed sale must not end the test while a node is still starting.
  const restarted = killAndRestart().finally(() => (faults.haveEnded = true));
  for (const ended of await Promise.allSettled([load(), restarted])) {
    if (ended.status === "rejected") throw ended.reason;
  }

  for (const [show, owners] of expected) {
    const stored = await tickets.range({ prefix: [show], ...options }).toArray();
    assert.deepEqual(
      stored.map(({ value }) => value),
      owners,
    );
    assert.equal(await sold.get([show], options), owners.length);
  }
});
