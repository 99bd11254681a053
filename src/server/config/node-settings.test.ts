import assert from "node:assert/strict";
import { test } from "node:test";
import { balanceOf } from "../../core/model/ring/placement/balance.ts";
import type { NodeSettings } from "./node-settings.ts";
import { resolveSettings, initialLayout } from "./node-settings.ts";
import { SettingsError } from "./settings-error.ts";

const PEERS = [
  { id: "n2", address: "db2:7411" },
  { id: "n3", address: "db3:7411" },
];
const GOOD: NodeSettings = {
  id: "n1",
  listen: "0.0.0.0:7411",
  advertise: "db1:7411",
  peers: PEERS,
};

test("settings: omitted settings get their defaults", () => {
  const settings = resolveSettings({ id: "n1", listen: "127.0.0.1:7411" });
  const { clusterId, replicas, partitions, placement } = settings;
  assert.deepEqual(
    { clusterId, replicas, partitions, placement },
    {
      clusterId: "gramme",
      replicas: 1,
      partitions: 256,
      placement: "balanced",
    },
  );
  assert.equal(resolveSettings(GOOD).replicas, 3);
});

test("settings: all nodes compute the same layout, regardless of the order of members", () => {
  const orders: NodeSettings[] = [
    GOOD,
    { ...GOOD, peers: [...PEERS].reverse() },
    { ...GOOD, peers: [PEERS[1]!, { id: "n1", address: "db1:7411" }, PEERS[0]!] },
    { id: "n3", listen: "db3:7411", peers: [{ id: "n1", address: "db1:7411" }, PEERS[0]!] },
  ];
  for (const placement of ["balanced", "ring"] as const) {
    const fingerprints = orders.map((input) =>
      initialLayout(resolveSettings({ ...input, placement })).fingerprint(),
    );
    assert.equal(new Set(fingerprints).size, 1, placement);
  }
});

test("settings: a node takes its zone and weight from its own entry in peers", () => {
  const peers = [
    { id: "n0", address: "127.0.0.1:7400", zone: "rack-a" },
    { id: "n1", address: "127.0.0.1:7401", zone: "rack-b", weight: 2 },
  ];
  for (const { id, address } of peers) {
    const { members } = resolveSettings({ id, listen: address, peers });
    assert.deepEqual(
      members.map((member) => `${member.id} ${member.weight} ${member.zone}`),
      ["n0 1 rack-a", "n1 2 rack-b"],
    );
  }
});

test("settings: weight, zone, placement and virtual nodes reach the layout", () => {
  const zoned = resolveSettings({
    ...GOOD,
    weight: 3,
    zone: "a",
    replicas: 1,
    peers: [
      { ...PEERS[0]!, zone: "b" },
      { ...PEERS[1]!, weight: 2, zone: "c" },
    ],
  });
  const layout = initialLayout(zoned);
  assert.deepEqual(
    layout.nodes.map(({ id, weight, zone }) => `${id} ${weight} ${zone}`),
    ["n1 3 a", "n2 1 b", "n3 2 c"],
  );
  const { perNode } = balanceOf(layout);
  const [heavy, light] = [...perNode.values()].map(({ partitions }) => partitions);
  assert.ok(heavy! > 2 * light!, `${heavy} and ${light}`);
  const few = initialLayout(resolveSettings({ ...GOOD, placement: "ring", virtualNodes: 1 }));
  const many = initialLayout(resolveSettings({ ...GOOD, placement: "ring", virtualNodes: 512 }));
  assert.notEqual(few.fingerprint(), many.fingerprint());
});

test("settings: an invalid setting is rejected with its key and a remedy", () => {
  const cases: readonly (readonly [field: string, changes: Record<string, unknown>])[] = [
    ["id", { id: "a b" }],
    ["id", { id: 7 }],
    ["listen", { listen: "nowhere" }],
    ["listen", { listen: undefined }],
    ["advertise", { advertise: "db1:0" }],
    ["advertise", { advertise: "0.0.0.0:7411" }],
    ["listen", { advertise: undefined }],
    ["listen", { advertise: undefined, listen: "127.0.0.1:0" }],
    ["advertise", { peers: [...PEERS, { id: "n1", address: "elsewhere:1" }] }],
    ["peers", { peers: "n2" }],
    ["peers[0].address", { peers: [{ id: "n2", address: "db2" }] }],
    ["peers[0].address", { peers: [{ id: "n2", address: "db2:0" }] }],
    ["peers[0].address", { peers: [{ id: "n2", address: "db1:7411" }] }],
    ["peers[0].address", { peers: [{ id: "n2" }, PEERS[1]] }],
    ["seeds", { seeds: "db1" }],
    ["seeds", { seeds: Array.from({ length: 65 }, (_, index) => `db${index}`) }],
    ["seeds[0]", { seeds: ["db1:0"] }],
    ["seeds[1]", { seeds: ["db1", "srv:"] }],
    ["peers[0].id", { peers: [{ id: "", address: "db2:1" }] }],
    ["peers[1].id", { peers: [PEERS[0], PEERS[0]] }],
    ["peers[0].port", { peers: [{ ...PEERS[0], port: 1 }] }],
    ["peers[0].weight", { peers: [{ ...PEERS[0], weight: 0 }] }],
    ["peers[0].zone", { peers: [{ ...PEERS[0], zone: "a b" }] }],
    ["weight", { weight: 1.5 }],
    ["zone", { zone: "/" }],
    ["clusterId", { clusterId: "a/b" }],
    ["secret", { secret: "short" }],
    ["replicas", { replicas: 4 }],
    ["replicas", { replicas: 0 }],
    ["replicas", { replicas: 17 }],
    ["partitions", { partitions: 100 }],
    ["placement", { placement: "best" }],
    ["virtualNodes", { virtualNodes: 8 }],
    ["virtualNodes", { placement: "ring", virtualNodes: 0 }],
    ["request.r", { request: { r: 0 } }],
    ["request.quorum", { request: { quorum: 2 } }],
    ["request.valueBytesMax", { request: { valueBytesMax: -1 } }],
    ["limits.drainMs", { limits: { drainMs: -1 } }],
    ["limits.drain", { limits: { drain: 1 } }],
    ["limits.reconnectDelayMsMin", { limits: { reconnectDelayMsMin: 5_000 } }],
    ["limits.frameBytesMax", { limits: { frameBytesMax: 1024 * 1024 } }],
    ["port", { port: 7411 }],
  ];
  for (const [field, changes] of cases) {
    assert.throws(
      () => resolveSettings({ ...GOOD, ...changes }),
      (error) => {
        assert.ok(error instanceof SettingsError, `${field}: ${String(error)}`);
        assert.equal(error.field, field);
        assert.ok(error.remedy.length > 0 && error.message.startsWith(field));
        return true;
      },
    );
  }
});

test("settings: an error does not reveal a rejected secret", () => {
  assert.throws(
    () => resolveSettings({ ...GOOD, secret: "hunter2" }),
    (error) => error instanceof SettingsError && !JSON.stringify(error).includes("hunter2"),
  );
});

test("settings: with seeds, members need no address and a node may listen on port 0", () => {
  const named = [{ id: "n1" }, { id: "n2" }, { id: "n3", zone: "b" }];
  const seeds = ["db1", "db2:7400", "db1:7400", "srv:_gramme._tcp.example.com"];
  const settings = resolveSettings({ id: "n1", listen: "127.0.0.1:0", peers: named, seeds });
  assert.deepEqual(settings.seeds, ["db1:7400", "db2:7400", "srv:_gramme._tcp.example.com"]);
  assert.deepEqual(
    settings.members.map(({ id, address }) => [id, address]),
    [
      ["n1", "127.0.0.1:0"],
      ["n2", ""],
      ["n3", ""],
    ],
  );
  const placed = PEERS.map((peer) => (peer.id === "n3" ? { ...peer, zone: "b" } : peer));
  const fingerprint = initialLayout(settings).fingerprint();
  assert.equal(
    initialLayout(resolveSettings({ ...GOOD, peers: placed })).fingerprint(),
    fingerprint,
  );
});

test("settings: a joining node needs valid seeds and cannot set cluster-defined settings", () => {
  const joiner = { id: "n4", listen: "0.0.0.0:7400", advertise: "db4:7400" };
  const { join, autoJoin, seeds } = resolveSettings({
    ...joiner,
    join: ["db1", "db1:7400"],
    autoJoin: true,
  });
  assert.deepEqual([join, autoJoin, seeds], [["db1:7400"], true, ["db1:7400"]]);
  const rejected = (input: Partial<NodeSettings>, field: string): void =>
    assert.throws(
      () => resolveSettings({ ...joiner, ...input }),
      (error) => error instanceof SettingsError && error.field === field,
    );
  rejected({ join: ["db1"], replicas: 3 }, "replicas");
  rejected({ join: ["db1"], peers: PEERS }, "peers");
  rejected({ join: ["db1:0"] }, "join[0]");
  rejected({ autoJoin: true }, "autoJoin");
});

test("settings: kademlia shortens only the default of the replacement time", () => {
  const times = [{}, { kademlia: true }, { kademlia: true, replacement: { afterMs: 5_000 } }].map(
    (own) => resolveSettings({ id: "n0", listen: "127.0.0.1:7400", ...own }).config.replaceAfterMs,
  );
  assert.deepEqual(times, [900_000, 60_000, 5_000]);
});
