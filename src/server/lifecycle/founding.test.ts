import assert from "node:assert/strict";
import { test } from "node:test";
import { Layout } from "../../core/model/ring/layout.ts";
import { nodeId } from "../../core/model/ring/node-id.ts";
import { checkSettings, type NodeSettings } from "../config/cluster-settings.ts";
import { foundersLike } from "../config/founder-names.ts";
import { Founding } from "./founding.ts";

const SHARED = { expect: 3, seeds: ["db"], partitions: 16 };

function founding(number: number, more: Partial<NodeSettings> = {}): Founding {
  const address = `db-${number}:7400`;
  const settings = { id: `db-${number}`, listen: "0.0.0.0:7400", advertise: address };
  return new Founding(checkSettings({ ...settings, ...SHARED, ...more }), address);
}

function verdictOf(one: Founding, others: readonly Founding[]): Layout | string {
  one.forget();
  for (const other of others) assert.ok(one.hear(other.status()));
  return one.verdict("");
}

function waitOf(one: Founding, others: readonly Founding[]): string {
  const verdict = verdictOf(one, others);
  return verdict instanceof Layout ? "" : verdict;
}

test("founding: who founds a cluster follows from the names", () => {
  const names = (id: string): string => foundersLike(nodeId(id), 3).join(" ");
  assert.equal(names("db-0"), "db-0 db-1 db-2");
  assert.equal(names("db-17"), "db-0 db-1 db-2");
  assert.equal(names("n2"), "n0 n1 n2");
  assert.equal(names("7"), "0 1 2");
  assert.equal(names("db"), "");
});

test("founding: the first of all founders makes the layout, when all of them wait", () => {
  const [first, second, third, later] = [0, 1, 2, 3].map((number) => {
    return founding(number, { zone: `z${number}`, weight: number + 1 });
  }) as [Founding, Founding, Founding, Founding];
  assert.match(waitOf(first, [second]), /here: db-0, db-1; 1 missing: db-2$/);
  assert.match(waitOf(later, []), /here: nobody; 3 missing: db-0, db-1, db-2$/);
  assert.match(waitOf(second, [first, third, later]), /begins in a moment/);
  const layout = verdictOf(first, [later, third, second]);
  assert.ok(layout instanceof Layout);
  assert.deepEqual(
    layout.nodes.map(({ id, address, zone, weight }) => `${id}=${address}@${zone}*${weight}`),
    ["db-0=db-0:7400@z0*1", "db-1=db-1:7400@z1*2", "db-2=db-2:7400@z2*3"],
  );
  second.begin();
  assert.match(waitOf(first, [second, third]), /begins in a moment/);
});

test("founding: founders that were told different things found nothing", () => {
  const others = [founding(1), founding(2, { replicas: 2 })];
  assert.match(
    waitOf(founding(0), others),
    /db-2 was told "3 founders, 2 replicas of 16 .*", this node "3 founders, 3 replicas of 16/,
  );
});

test("founding: a node that does not wait is told from one that does", () => {
  const one = founding(0);
  for (const status of ["", "null", "7", "{}", '{"id":"db-1"}', '{"waiting":{"id":"db-1"}}']) {
    assert.equal(one.hear(status), false, status);
  }
});

test("founding: what is said beside expect, and would do nothing, is refused by name", () => {
  const refused = (more: Partial<NodeSettings>, field: string, what: RegExp): void => {
    assert.throws(() => founding(0, more), { field, message: what });
  };
  refused({ peers: [] }, "peers", /no effect beside expect/);
  refused({ join: ["db"] }, "join", /no effect beside expect/);
  refused({ seeds: [] }, "expect", /no seeds/);
  refused({ expect: 0 }, "expect", /0/);
  refused({ id: "db" }, "id", /numbers at the end/);
  refused({ replicas: 4 }, "replicas", /only 3/);
});
