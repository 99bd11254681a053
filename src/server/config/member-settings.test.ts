import assert from "node:assert/strict";
import { test } from "node:test";
import { parseMember, formatMember, validateMembers } from "./member-settings.ts";

const MEMBERS = {
  "n0=db0:7400": { id: "n0", address: "db0:7400" },
  "n1=[::1]:7401@rack-a": { id: "n1", address: "[::1]:7401", zone: "rack-a" },
  "n2=10.0.0.3:7400@b*2": { id: "n2", address: "10.0.0.3:7400", zone: "b", weight: 2 },
  "n3=h:1*3": { id: "n3", address: "h:1", weight: 3 },
  n4: { id: "n4" },
  "n5@b*2": { id: "n5", zone: "b", weight: 2 },
};

test("member: parses and formats the short form, with optional address, zone and weight", () => {
  for (const [word, member] of Object.entries(MEMBERS)) {
    assert.deepEqual(parseMember(word), member, word);
    assert.equal(formatMember(member), word);
  }
  for (const wrong of ["", "n0=", "n0@", "=db0:7400", "n0=db0:7400*two", "n2:7400"]) {
    assert.equal(parseMember(wrong), undefined, wrong);
  }
});

test("member: the number of processes is listed for all peers or for none", () => {
  const processesOf = (list: string): unknown => {
    const peers = list.split(",").map((word) => parseMember(word)!);
    const members = validateMembers({ id: "a", address: "a:1", processes: 4 }, peers, []);
    return members.map(({ processes }) => processes);
  };
  assert.deepEqual(processesOf("a=a:1,b=b:1"), [4, 4]);
  assert.deepEqual(processesOf("a=a:1/4,b=b:1/8"), [4, 8]);
  assert.throws(() => processesOf("a=a:1,b=b:1/8"), /no number of processes, but b has one/);
  assert.throws(() => processesOf("a=a:1/4,b=b:1"), /no number of processes, but a has one/);
});
