/** Tests hint delivery between three processes whose connections pass through proxies. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "gramme/client";
import { RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";
import { TcpProxy } from "../../support/faults/tcp-proxy.ts";

const WRITERS = 50;

test("hints: delivery keeps its rate on a link that is slower than it has ever been", async (t) => {
  const ports = await freePorts(6);
  // Either node of a pair may dial, so each of them advertises a proxy.
  const proxies = await Promise.all([0, 1, 2].map((n) => TcpProxy.start(ports[3 + n]!, ports[n]!)));
  const peers = proxies.map(({ port }, n) => `n${n}=${at(port)}`).join();
  const nodes: RunningProcess[] = [];
  t.after(() => {
    nodes.forEach((node) => node.kill("SIGKILL"));
    for (const proxy of proxies) proxy.close();
  });
  const start = async (n: number): Promise<void> => {
    const args = ["start", "--memory", ...SMALL_RING, "--id", `n${n}`, "--peers", peers];
    args.push("--listen", at(ports[n]!), "--advertise", at(proxies[n]!.port));
    nodes[n] = await RunningProcess.start(args);
  };
  await Promise.all([0, 1, 2].map(start));
  await using store = await connect(ports.slice(0, 2).map(at));
  // An outcome can be unknown if one node dies just after another has started.
  const put = (key: string) => eventually("a put succeeds", () => store.put(key, "v"));
  const hintCount = async (): Promise<number> =>
    (await store.status()).reduce((sum, { hints }) => sum + hints, 0);

  // With one hint per round trip, the second outage would take two minutes to repair.
  for (const { keys, delayMs } of [
    { keys: 100, delayMs: 0 },
    { keys: 2_000, delayMs: 60 },
  ]) {
    await nodes[2]!.stop("SIGKILL");
    for (let first = 0; first < keys; first += WRITERS) {
      await Promise.all(Array.from({ length: WRITERS }, (_, n) => put(`${first + n}`)));
    }
    await eventually("the hints are stored", async () => assert.ok((await hintCount()) >= keys));
    for (const proxy of proxies) proxy.delayMs = delayMs;
    await start(2);
    await eventually("no hint is left", async () => assert.equal(await hintCount(), 0), 30_000);
  }
});
