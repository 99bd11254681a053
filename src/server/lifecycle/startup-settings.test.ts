import assert from "node:assert/strict";
import { test } from "node:test";
import { Layout } from "../../core/model/ring/layout.ts";
import { nodeId } from "../../core/model/node-id.ts";
import {
  resolveSettings,
  type NodeSettings,
  deriveInitialMembers,
} from "../config/node-settings.ts";
import { Bootstrap } from "../../core/cluster/startup/bootstrap.ts";
import { startupSettingsOf } from "./startup-settings.ts";

const SHARED = { bootstrapExpect: 3, seeds: ["db"], partitions: 16 };

function bootstrap(number: number, more: Partial<NodeSettings> = {}): Bootstrap {
  const address = `db-${number}:7400`;
  const settings = { id: `db-${number}`, listen: "0.0.0.0:7400", advertise: address };
  const own = startupSettingsOf(resolveSettings({ ...settings, ...SHARED, ...more }), address);
  return new Bootstrap(own.bootstrap!, own.member);
}

function decisionOf(one: Bootstrap, others: readonly Bootstrap[]): Layout | string {
  const waiting = others.map(({ report }) => report);
  return one.decide({ members: [], waiting, failures: [], problem: "" })!;
}

function waitReasonOf(one: Bootstrap, others: readonly Bootstrap[]): string {
  const decision = decisionOf(one, others);
  return decision instanceof Layout ? "" : decision;
}

test("bootstrap: derives the initial members from the node id", () => {
  const names = (id: string): string => deriveInitialMembers(nodeId(id), 3).join(" ");
  assert.equal(names("db-0"), "db-0 db-1 db-2");
  assert.equal(names("db-17"), "db-0 db-1 db-2");
  assert.equal(names("n2"), "n0 n1 n2");
  assert.equal(names("7"), "0 1 2");
  assert.equal(names("db"), "");
});

test("bootstrap: the first member builds the layout once all initial members are waiting", () => {
  const [first, second, third, later] = [0, 1, 2, 3].map((number) => {
    return bootstrap(number, { zone: `z${number}`, weight: number + 1 });
  }) as [Bootstrap, Bootstrap, Bootstrap, Bootstrap];
  assert.match(waitReasonOf(first, [second]), /present: db-0, db-1; 1 missing: db-2$/);
  assert.match(waitReasonOf(later, []), /present: none; 3 missing: db-0, db-1, db-2$/);
  assert.match(waitReasonOf(second, [first, third, later]), /starts shortly/);
  const layout = decisionOf(first, [later, third, second]);
  assert.ok(layout instanceof Layout);
  assert.deepEqual(
    layout.nodes.map(({ id, address, zone, weight }) => `${id}=${address}@${zone}*${weight}`),
    ["db-0=db-0:7400@z0*1", "db-1=db-1:7400@z1*2", "db-2=db-2:7400@z2*3"],
  );
  second.markStarting();
  assert.match(waitReasonOf(first, [second, third]), /starts shortly/);
});

test("bootstrap: members with different settings do not form a cluster", () => {
  const others = [bootstrap(1), bootstrap(2, { replicas: 2 })];
  assert.match(
    waitReasonOf(bootstrap(0), others),
    /db-2 has "3 initial members, 2 replicas of 16 .*", this node has "3 initial members, 3 replicas of 16/,
  );
});

test("bootstrap: a node that may be a member prevents a new cluster", () => {
  const waiting = [bootstrap(1).report, bootstrap(2).report];
  for (const code of ["BUSY", "MALFORMED"]) {
    const failures = [{ code, problem: "" }];
    assert.equal(bootstrap(0).decide({ members: [], waiting, failures, problem: "" }), undefined);
  }
});

test("bootstrap: rejects settings that conflict with bootstrapExpect", () => {
  const rejected = (more: Partial<NodeSettings>, field: string, label: RegExp): void => {
    assert.throws(() => bootstrap(0, more), { field, message: label });
  };
  rejected({ peers: [] }, "peers", /cannot be combined with bootstrapExpect/);
  rejected({ join: ["db"] }, "join", /cannot be combined with bootstrapExpect/);
  rejected({ seeds: [] }, "bootstrapExpect", /no seeds/);
  rejected({ bootstrapExpect: 0 }, "bootstrapExpect", /0/);
  rejected({ id: "db" }, "id", /numbers at the end/);
  rejected({ replicas: 4 }, "replicas", /only 3/);
});
