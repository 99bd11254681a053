import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter } from "../core/base/bytes.ts";
import { Random } from "../core/base/random.ts";
import { emptyReport } from "../core/cluster/rebalance/admin.ts";
import { VIRTUAL_NODES_MAX } from "../core/model/ring/placement/strategies.ts";
import { LAYOUT_NODES_MAX, WEIGHT_MAX } from "../core/model/ring/layout.ts";
import { emptyRepairReport, PAIRS_PER_PAGE_MAX } from "../core/repair/anti-entropy/admin.ts";
import { ADMIN_JSON_BYTES_MAX, decodeAdmin, encodeAdmin } from "../core/wire/admin.ts";
import { FRAME_HEADER_BYTES } from "../core/wire/frame.ts";
import { INPUTS, MARGIN, Mutator } from "../core/wire/mutator.fixture.ts";
import {
  type AdminMethod,
  isAdminMethod,
  parseAdminParams,
  parseAdminResult,
} from "./admin-methods.ts";
import { PROBLEM_LENGTH_MAX, RESULT_ITEMS_MAX } from "./admin-rules.ts";

type FrameKind = keyof typeof ADMIN_JSON_BYTES_MAX;
type Sample = readonly [kind: FrameKind, method: AdminMethod, value: unknown];

const NAME = "n".repeat(64);
const BIG = Number.MAX_SAFE_INTEGER;
const NODE = { id: NAME, address: "a".repeat(255), weight: WEIGHT_MAX, zone: NAME };
const TARGET_LAYOUT = {
  replicas: 3,
  strategy: "ring",
  virtualNodes: 5,
  nodes: [NODE],
  isForced: true,
};
const HINTS = {
  target: NAME,
  keys: BIG,
  bytes: BIG,
  state: "backing-off",
  downMs: BIG,
  rowsPerSecond: BIG,
};
const PAIR = {
  partition: BIG,
  peer: NAME,
  state: "unresponsive",
  isPending: false,
  verifiedMs: BIG,
};
const WAIT = { node: NAME, reason: "handing-off", partitions: BIG };
const TRANSFER = { partition: BIG, waitsFor: NAME, rows: BIG, bytes: BIG, checkedRows: BIG };

function repeat<Item>(item: Item, length: number): Item[] {
  return Array.from({ length }, () => item);
}

function change(target: object): Sample {
  return [
    "adminRequest",
    "layout.change",
    { baseEpoch: 7, target: { ...TARGET_LAYOUT, ...target } },
  ];
}

/** One sample per bounded list. `lengthOf` maps the list's limit to its length. */
function listSamples(lengthOf: (limit: number) => number): readonly Sample[] {
  const length = lengthOf(RESULT_ITEMS_MAX);
  const pairStatuses = repeat(PAIR, lengthOf(PAIRS_PER_PAGE_MAX));
  const lists = { waits: repeat(WAIT, length), transfers: repeat(TRANSFER, length) };
  const waits = repeat({ ...WAIT, reason: "no-state" }, length);
  const problem = "é".repeat(lengthOf(PROBLEM_LENGTH_MAX));
  return [
    change({ nodes: repeat(NODE, lengthOf(LAYOUT_NODES_MAX)) }),
    ["adminResponse", "hints.list", { isCounted: true, targets: repeat(HINTS, length) }],
    [
      "adminResponse",
      "repair.list",
      { ...emptyRepairReport(3), pending: { down: 1 }, pairStatuses },
    ],
    ["adminResponse", "commit-log-recovery.list", { partitions: 3, forced: 1, waits }],
    ["adminResponse", "layout.status", { ...emptyReport(7), ...lists }],
    ["adminResponse", "layout.change", { kind: "rejected", problem }],
  ];
}

function parse(kind: FrameKind, method: AdminMethod, json: string): unknown {
  const frame = { id: 7, method, json };
  return kind === "adminRequest"
    ? parseAdminParams(method, frame)
    : parseAdminResult(method, frame);
}

/** Passes a value through the frame codec and the schema, as its receiver does. */
function roundTrip([kind, method, value]: Sample): unknown {
  const writer = new ByteWriter();
  encodeAdmin(writer, kind, { id: 7, method, json: JSON.stringify(value) });
  const frame = decodeAdmin(kind, writer.bytes, FRAME_HEADER_BYTES, writer.length);
  return frame && parse(kind, method, frame.json);
}

test("admin methods: the longest lists fit in a frame, and longer lists are rejected", () => {
  for (const sample of listSamples((limit) => limit)) {
    assert.deepEqual(roundTrip(sample), sample[2]);
  }
  for (const sample of listSamples((limit) => limit + 1)) {
    assert.equal(roundTrip(sample), undefined, sample[1]);
  }
});

test("admin methods: a JSON document over the size limit is rejected before it is parsed", () => {
  for (const kind of ["adminRequest", "adminResponse"] as const) {
    const writer = new ByteWriter();
    const json = " ".repeat(ADMIN_JSON_BYTES_MAX[kind] + 1);
    encodeAdmin(writer, kind, { id: 7, method: "hints.list", json });
    assert.equal(decodeAdmin(kind, writer.bytes, FRAME_HEADER_BYTES, writer.length), undefined);
    assert.ok(decodeAdmin(kind, writer.bytes, FRAME_HEADER_BYTES, writer.length - 1));
  }
});

test("admin methods: invalid parameters and results are rejected", () => {
  const invalid: readonly Sample[] = [
    ["adminRequest", "hints.drop", {}],
    ["adminRequest", "hints.drop", { target: "n 1" }],
    ["adminRequest", "hints.list", { target: "n1" }],
    ["adminRequest", "hints.list", null],
    ["adminRequest", "repair.compare", { partition: -1 }],
    ["adminRequest", "repair.list", { from: 0.5 }],
    change({ strategy: "other" }),
    change({ virtualNodes: VIRTUAL_NODES_MAX + 1 }),
    change({ nodes: [{ ...NODE, address: `${NODE.address}a` }] }),
    ["adminResponse", "hints.list", { isCounted: 2, targets: [] }],
    ["adminResponse", "repair.status", { ...emptyRepairReport(3), pending: { other: 1 } }],
    ["adminResponse", "layout.pause", { kind: "failed" }],
  ];
  for (const sample of invalid) assert.equal(roundTrip(sample), undefined, JSON.stringify(sample));
  assert.equal(parse("adminRequest", "hints.list", "[".repeat(500_000)), undefined);
  const otherMethod = { id: 7, method: "layout.resume", json: '{"kind":"unknown"}' };
  assert.equal(parseAdminResult("layout.pause", otherMethod), undefined);
  assert.deepEqual(["hints.list", "hints", "toString"].filter(isAdminMethod), ["hints.list"]);
});

test("fuzz: admin parameters and results", { timeout: 60_000 + INPUTS }, () => {
  for (const [kind, method, value] of listSamples(() => 1)) {
    const mutator = new Mutator(new Random(`fuzz ${method}`), [Buffer.from(JSON.stringify(value))]);
    let accepted = 0;
    for (let input = 0; input < INPUTS / 20; input++) {
      mutator.next();
      const json = Buffer.from(mutator.bytes.subarray(MARGIN, mutator.end)).toString();
      const parsed = parse(kind, method, json);
      if (parsed === undefined) continue;
      accepted++;
      assert.deepEqual(roundTrip([kind, method, parsed]), parsed);
    }
    assert.ok(accepted > 0, `no input for ${method} was valid`);
  }
});
