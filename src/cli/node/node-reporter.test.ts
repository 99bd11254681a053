import assert from "node:assert/strict";
import { test } from "node:test";
import { resolveSettings, initialLayout } from "../../server/config/node-settings.ts";
import { nodeId } from "../../core/model/ring/node-id.ts";
import { NodeReporter } from "./node-reporter.ts";

const PEERS = ["n0", "n1", "n2"].map((id, index) => ({ id, address: `127.0.0.1:740${index}` }));
const SETTINGS = { id: "n0", listen: "127.0.0.1:7400", peers: PEERS };

for (const isStopping of [false, true]) {
  const then = isStopping ? "unless it is stopping" : "after the grace period";
  test(`node reporter: reports ready with one of two peers ${then}`, (t) => {
    t.mock.timers.enable({ apis: ["setTimeout"] });
    const output: string[] = [];
    const write = t.mock.method(process.stdout, "write", (line: string) => output.push(line) > 0);
    const reporter = new NodeReporter(SETTINGS);
    reporter.onEvent({ kind: "listening", address: SETTINGS.listen });
    reporter.onEvent({ kind: "members-updated", layout: initialLayout(resolveSettings(SETTINGS)) });
    reporter.onEvent({ kind: "peer-connected", peer: nodeId("n1"), generation: 1 });
    reporter.onServing();
    reporter.isStopping = isStopping;
    t.mock.timers.tick(3_000);
    write.mock.restore();
    assert.equal(output.filter((line) => line.startsWith("ready n0")).length, isStopping ? 0 : 1);
  });
}
