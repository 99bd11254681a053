/** Tests the settings and the layout commands for regions, with real processes. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Redis } from "ioredis";
import { eventually } from "../../support/eventually.ts";
import { gramme, grammeJson, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { at, freePorts } from "../../support/ports.ts";

test("regions: each region gets its own number of replicas", async (t) => {
  const ports = await freePorts(12);
  const [e0, e1, u0] = ports.map(at) as [string, string, string];
  const peers = `e0=${e0}@eu/a,e1=${e1}@eu/b,u0=${u0}@us/`;
  const args = ["start", ...SMALL_RING, "--peers", peers, "--replicas", "2"];
  const small = await gramme([...args, "--id", "e0", "--listen", e0]);
  assert.match(small.stderr, /in region us, 1 node cannot hold 2 replicas of each key/);
  args.push("--region-replicas", "us=1");
  const misplaced = await gramme([...args, "--id", "e0", "--listen", e0, "--region", "us"]);
  assert.match(misplaced.stderr, /peers does not list this node in that region/);
  const nodes = await Promise.all(
    Object.entries({ e0, e1, u0 }).map(([id, listen], index) => {
      const redis = ["--redis", at(ports[3 + index]!), "--redis-cluster", at(ports[6 + index]!)];
      const http = ["--http", at(ports[9 + index]!)];
      return RunningProcess.start([...args, "--id", id, "--listen", listen, ...redis, ...http]);
    }),
  );
  t.after(() => nodes.forEach((node) => node.kill("SIGKILL")));
  const { stdout } = await gramme(["layout", "show", "--node", u0]);
  assert.match(stdout, /3 nodes, 2 replicas in eu and 1 in us, 16 partitions/);
  assert.match(stdout, /^e1 +\S+ +eu +b +1 +16 /m);
  const ring = await grammeJson(["ring", "--node", e0]);
  const regions = (ring["nodes"] as readonly { region: string }[]).map(({ region }) => region);
  assert.deepEqual(regions, ["eu", "eu", "us"]);
  for (const local of [ports.slice(6, 8), ports.slice(8, 9)]) {
    const redis = new Redis(local[0]!);
    const slots = await redis.cluster("SLOTS").finally(() => redis.disconnect());
    const listed = slots.flatMap(([, , ...owners]) => owners.map(([, port]) => port));
    assert.deepEqual(new Set(listed), new Set(local), "the slot map has only the own region");
  }
  const plan = async (regionReplicas: object): Promise<string> => {
    const members = [{ id: "e0" }, { id: "e1" }, { id: "u0" }];
    const body = JSON.stringify({ desired: { members, regionReplicas } });
    const init = { method: "POST", headers: { "content-type": "application/json" }, body };
    return (await fetch(`http://${at(ports[9]!)}/v1/layout/plan`, init)).text();
  };
  assert.match(await plan({}), /"isNoop":true/);
  assert.match(await plan({ eu: 1 }), /2 replicas instead of 3/);
  assert.match(await plan({ us: 0 }), /in region us, 1 node cannot hold 2 replicas/);
});

test("regions: a running cluster gains a region, and continues after losing it", async (t) => {
  const [e0, u0, u1] = (await freePorts(3)).map(at) as [string, string, string];
  const directory = mkdtempSync(join(tmpdir(), "gramme-regions-"));
  const first = await RunningProcess.start(["start", ...SMALL_RING, "--id", "e0", "--listen", e0]);
  const joiners = Object.entries({ u0, u1 }).map(([id, listen]) => {
    const flags = ["--join", e0, "--auto-join", "--region", "us"];
    return RunningProcess.watch(["start", "--id", id, "--listen", listen, ...flags]);
  });
  t.after(() => {
    for (const node of [first, ...joiners]) node.kill("SIGKILL");
    rmSync(directory, { recursive: true });
  });
  const run = async (line: string, node = e0): Promise<string> => {
    const { code, stdout, stderr } = await gramme([...line.split(" "), "--node", node]);
    return `exit ${code}\n${stdout}${stderr}`;
  };
  await run("put greeting hello");
  await eventually("u0 explains why it waits", async () => {
    assert.match(joiners[0]!.stderr, /u0 has the region us, but cluster gramme has none/);
  });
  const add = `--add u0=${u0}@us/,u1=${u1}@us/`;
  assert.match(await run(`layout plan ${add}`), /^exit 2.*members have no region.*--region/s);
  assert.match(await run(`layout apply --region eu ${add}`), /^exit 0.*members e0 u0 u1/s);
  assert.match(await run("layout plan --region-replicas us=3"), /in region us, 2 nodes cannot/);
  assert.match(await run("layout apply --region-replicas us=2"), /^exit 0/);
  assert.match(await run("layout plan --region ap"), /the region of e0 is fixed at eu/);
  assert.match(await run("status --details"), /^us +2 +2 of 2 +16 of 16/m);

  await first.stop("SIGKILL");
  assert.match(await run(`backup ${directory}`, u0), /^exit 0/);
  assert.match(await run("layout apply --remove e0 --accept-data-loss e0", u0), /^exit 0/);
  assert.match(await run("get greeting", u1), /^exit 0\nhello/);
});
