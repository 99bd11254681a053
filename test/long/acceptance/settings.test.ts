/** Tests node identity, advertised addresses, and the rejection of invalid settings. */
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { createConnection } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { GrammeError, open, type OpenOptions } from "gramme";
import { SHARED_SETTINGS } from "#src/server/config/process-settings.ts";
import { gramme, grammeJson, RunningProcess } from "../../support/clusters/cli.ts";
import { TcpProxy } from "../../support/faults/tcp-proxy.ts";
import { at, freePorts } from "../../support/ports.ts";

interface Status {
  readonly nodes: readonly {
    readonly id: string;
    readonly address: string;
    readonly state: string;
    readonly generation: number;
  }[];
}

interface Inspected {
  readonly identity: {
    readonly nodeId: string;
    readonly clusterId: string;
    readonly actor: string;
    readonly generation: number;
  };
}

const RESERVE = ["--set", "storage.reserveBytes=65536"];

async function identityIn(dir: string): Promise<Inspected["identity"]> {
  return ((await grammeJson(["inspect", dir])) as unknown as Inspected).identity;
}

test("settings: a node keeps its identity across restarts, advertises its address and resolves seeds", async () => {
  const root = mkdtempSync(join(tmpdir(), "gramme-acceptance-"));
  const [outside = 0, first = 0, second = 0, third = 0] = await freePorts(4);
  // n0 advertises the address of a proxy, so no other node learns its listen address.
  const proxy = await TcpProxy.start(outside, first);
  const args = (id: string, listen: number, advertise: number): string[] => {
    const members = ["--peers", "n0,n1,n2", "--seeds", `localhost:${outside}`];
    const where = ["--listen", at(listen), "--advertise", `localhost:${advertise}`];
    return ["start", "--id", id, ...where, ...members, "--data-dir", join(root, id), ...RESERVE];
  };
  const ports = [first, second, third];
  const start = (index: number): Promise<RunningProcess> =>
    RunningProcess.start(args(`n${index}`, ports[index]!, index === 0 ? outside : ports[index]!));
  const nodes = await Promise.all([start(0), start(1), start(2)]);
  try {
    const put = ["put", "key", "value", "-w", "all", "--node", `localhost:${outside}`];
    const stored = await gramme([...put, "--timeout", "20000"]);
    assert.equal(stored.code, 0, stored.stderr);
    assert.match(nodes[0].log, new RegExp(`n0 listens at ${at(first)}`));
    const before = (await grammeJson(["status", "--node", at(second)])) as unknown as Status;
    assert.deepEqual(
      before.nodes.map(({ id, address, state }) => [id, address, state]),
      [outside, second, third].map((port, index) => [`n${index}`, `localhost:${port}`, "running"]),
    );
    assert.ok(proxy.dialCount > 0, "peers connect to n0 through its advertised address");

    await nodes[2].stop();
    const known = await identityIn(join(root, "n2"));
    nodes[2] = await start(2);
    await nodes[2].stop("SIGKILL");
    const again = await identityIn(join(root, "n2"));
    assert.deepEqual(
      [again.nodeId, again.clusterId, again.actor],
      [known.nodeId, known.clusterId, known.actor],
    );
    assert.ok(again.generation > known.generation);
  } finally {
    await Promise.all(nodes.map((node) => node.stop("SIGKILL")));
    proxy.close();
    rmSync(root, { recursive: true });
  }
});

test("settings: an invalid setting is named and stops the process before any side effect", async () => {
  const root = mkdtempSync(join(tmpdir(), "gramme-acceptance-"));
  const [port = 0] = await freePorts(1);
  const wrong: readonly (readonly [args: string, expectedError: RegExp])[] = [
    ["--set request.inFlightMax=0", /request\.inFlightMax.*\(got 0\)/],
    ["--set limits.drainMs=-1", /limits\.drainMs.*\(got -1\)/],
    ["--set storage.segmentBytes=1", /storage\.segmentBytes.*\(got 1\)/],
    ["--set request.no=1", /request\.no/],
    ["--w 2", /request\.w: a key has only 1 replica \(got 2\)/],
    ["--engine lmdb --sync never", /storage\.sync.*lmdb/],
    ["--advertise 0.0.0.0:7400", /advertise.*0\.0\.0\.0/],
    ["--peers n1=127.0.0.1:1 --partitions 3", /partitions.*3/],
    ["--no-such-flag", /no-such-flag/],
  ];
  try {
    for (const [index, [args, expectedError]] of wrong.entries()) {
      const dir = join(root, `${index}`);
      const where = ["start", "--id", "n0", "--listen", at(port), "--data-dir", dir];
      const { code, stdout, stderr } = await gramme([...where, ...args.split(" ")]);
      assert.match(stderr, expectedError);
      assert.deepEqual([code, stdout], [2, ""], args);
      assert.equal(existsSync(dir), false, `${args}: the data directory was created`);
      assert.equal(await isListening(port), false, args);
    }
  } finally {
    rmSync(root, { recursive: true });
  }
});

test("settings: every setting rejects an invalid value and is named in the error", async () => {
  const dir = join(tmpdir(), `gramme-acceptance-${process.pid}-never-made`);
  const node = { id: "n0", listen: "127.0.0.1:0" };
  const optionsWith = (section: string, fields: object): OpenOptions => {
    if (section === "storage") return { dataDir: dir, ...fields };
    if (section === "") return { node: { ...node, ...fields } };
    if (["limits", "gossip", "antiEntropy", "replacement"].includes(section)) {
      return { node: { ...node, [section]: fields } };
    }
    return { memory: true, [section]: fields };
  };
  // `open` starts no gateway, so it has no HTTP settings.
  const known = SHARED_SETTINGS.filter(({ section }) => !["", "http"].includes(section));
  const unknown = ["", "request", "hints", "tombstones", "background", "limits", "storage"].map(
    (section) => ({
      section,
      field: "quickly",
    }),
  );
  for (const { section, field } of [...known, ...unknown]) {
    const name = section === "" ? field : `${section}.${field}`;
    const options = optionsWith(section, { [field]: "perhaps" });
    const rejected: unknown = await open(options).then(
      async (store) => {
        await store.close();
        return undefined;
      },
      (error: unknown) => error,
    );
    assert.ok(GrammeError.is(rejected, "INVALID_ARGUMENT"), `${name}: ${String(rejected)}`);
    assert.ok(rejected.message.includes(name), rejected.message);
  }
  assert.equal(existsSync(dir), false);
});

function isListening(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createConnection({ host: "127.0.0.1", port });
    socket.once("connect", () => {
      socket.destroy();
      resolve(true);
    });
    socket.once("error", () => resolve(false));
  });
}
