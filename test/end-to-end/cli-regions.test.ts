/** Tests the settings and the layout commands for regions, with real processes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { gramme, grammeJson, RunningProcess, SMALL_RING } from "../support/cli.ts";
import { at, freePorts } from "../support/ports.ts";

test("regions: each region gets its own number of replicas", async (t) => {
  const [e0, e1, u0] = (await freePorts(3)).map(at) as [string, string, string];
  const peers = `e0=${e0}@eu/a,e1=${e1}@eu/b,u0=${u0}@us/`;
  const args = ["start", ...SMALL_RING, "--peers", peers, "--replicas", "2"];
  const small = await gramme([...args, "--id", "e0", "--listen", e0]);
  assert.match(small.stderr, /in region us, 1 node cannot hold 2 replicas of each key/);
  args.push("--region-replicas", "us=1");
  const misplaced = await gramme([...args, "--id", "e0", "--listen", e0, "--region", "us"]);
  assert.match(misplaced.stderr, /peers does not list this node in that region/);
  const nodes = await Promise.all(
    Object.entries({ e0, e1, u0 }).map(([id, listen]) => {
      return RunningProcess.start([...args, "--id", id, "--listen", listen]);
    }),
  );
  t.after(() => nodes.forEach((node) => node.kill("SIGKILL")));
  const { stdout } = await gramme(["layout", "show", "--node", u0]);
  assert.match(stdout, /3 nodes, 2 replicas in eu and 1 in us, 16 partitions/);
  assert.match(stdout, /^e1 +\S+ +eu +b +1 +16 /m);
  const ring = await grammeJson(["ring", "--node", e0]);
  const regions = (ring["nodes"] as readonly { region: string }[]).map(({ region }) => region);
  assert.deepEqual(regions, ["eu", "eu", "us"]);
});
