import assert from "node:assert/strict";
import { test } from "node:test";
import { checkSettings, firstLayout } from "../../server/config/cluster-settings.ts";
import { nodeId } from "../../core/model/ring/node-id.ts";
import { PeerWatch } from "./peer-watch.ts";

const PEERS = ["n0", "n1", "n2"].map((id, index) => ({ id, address: `127.0.0.1:740${index}` }));
const SETTINGS = { id: "n0", listen: "127.0.0.1:7400", peers: PEERS };

for (const isStopping of [false, true]) {
  const then = isStopping ? "not when it is stopped meanwhile" : "as soon as nobody else comes";
  test(`peer watch: with one of two peers it is ready, ${then}`, (t) => {
    t.mock.timers.enable({ apis: ["setTimeout"] });
    const said: string[] = [];
    const write = t.mock.method(process.stdout, "write", (line: string) => said.push(line) > 0);
    const watch = new PeerWatch(SETTINGS);
    watch.onFact({ kind: "listening", address: SETTINGS.listen });
    watch.onFact({ kind: "members-followed", layout: firstLayout(checkSettings(SETTINGS)) });
    watch.onFact({ kind: "peer-linked", peer: nodeId("n1"), generation: 1 });
    watch.onServing();
    watch.isStopping = isStopping;
    t.mock.timers.tick(3_000);
    write.mock.restore();
    assert.equal(said.filter((line) => line.startsWith("ready n0")).length, isStopping ? 0 : 1);
  });
}
