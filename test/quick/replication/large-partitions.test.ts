/** Transfers and index builds continue inside a partition after an interruption. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeSubject } from "#src/core/cluster/rebalance/transfers/partition-subject.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import { type NodeId, nodeId } from "#src/core/model/node-id.ts";
import { COMPLETE } from "#src/core/protocol/index-query.ts";
import { decodeBlock } from "#src/core/stream/block.ts";
import { Simulation } from "#src/sim/index.ts";
import { done } from "../../support/scenarios/answered.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";

const NAMES = Array.from({ length: 100 }, (_, index) => `k${100 + index}`);
/** The copy stops before this key until it is interrupted. */
const STOP = keyOf("default", NAMES[80]!);
const BUCKETS = { default: { group: "main" } };
/** Without hints, a replica that misses a write stays behind. */
const NO_HINTS = { hintBytesMax: 1, hintBytesPerTargetMax: 1 };
const N1 = nodeId("n1");

/** A join or a refill that has stored four fifths of a group. */
class PartialCopy {
  readonly sim: Simulation;
  readonly receiver: NodeId;
  source!: NodeId;
  /** The keys whose values were sent again since the interruption. */
  readonly sent: Key[] = [];
  readonly release: () => void;

  constructor(kind: "join" | "refill", backgroundPercentMax = 100) {
    const config = { ...NO_HINTS, backgroundPercentMax };
    const rebalance = { blockBytes: 64 };
    const options = { nodes: 4, members: 3, buckets: BUCKETS, config, rebalance };
    const sim = (this.sim = new Simulation({ seed: 1, ...options }));
    sim.runFor(2_000);
    for (const name of NAMES) done(sim, sim.client("writer", { node: N1 }).put(name, "old"));
    sim.runFor(100);
    this.release = dropMessages(sim, (message, _to, from) => {
      if (message.kind !== "stream" || message.payload.kind !== "stream-block") return false;
      const isLate = decodeBlock(message.payload.block)!.rows.some(({ key }) => key >= STOP);
      if (isLate) this.source = nodeId(from);
      return isLate;
    });
    this.receiver = nodeId(kind === "join" ? "n4" : "n3");
    if (kind === "join") sim.changeMembers(["n1", "n2", "n4"], N1, () => {});
    else {
      sim.node(this.receiver).crash();
      sim.node(this.receiver).restart("new-identity");
    }
    assert.ok(sim.runUntil(() => sim.contents(this.receiver).length === 80, { within: 20_000 }));
    sim.runFor(2_000);
  }

  /** Returns as soon as the receiver counts the partition as complete. */
  finish(): void {
    const { sim, receiver } = this;
    const partition = sim.layout.partitioner.of(STOP);
    const valueStreams = new Set<number>();
    let isComplete = false;
    sim.observe({
      onSend: (_from, to, message) => {
        if (message.kind !== "stream") return;
        const { payload } = message;
        if (payload.kind === "stream-open" && payload.subjectKind === "partition") {
          if (decodeSubject(payload.subject)!.part !== "differences") valueStreams.add(payload.id);
        } else if (payload.kind === "stream-block" && to === receiver) {
          const { rows } = decodeBlock(payload.block)!;
          if (valueStreams.has(payload.id)) this.sent.push(...rows.map(({ key }) => key));
        }
      },
      onEvent: (node, event) => {
        if (node !== receiver) return;
        if (event.kind === "partition-received") isComplete ||= event.partition === partition;
        if (event.kind === "partitions-refilled") {
          isComplete ||= event.partitions.includes(partition);
        }
      },
    });
    this.release();
    assert.ok(sim.runUntil(() => isComplete, { within: 20_000 }));
    assert.equal(sim.contents(receiver).length, NAMES.length);
  }
}

for (const kind of ["join", "refill"] as const) {
  for (const side of ["receiver", "source"] as const) {
    test(`large partitions: a ${kind} continues at its cursor after its ${side} is killed`, () => {
      const copy = new PartialCopy(kind);
      copy.sim.node(copy[side]).crash({ crashScope: "machine" });
      copy.sim.runFor(500);
      copy.sim.node(copy[side]).restart();
      copy.finish();
      assert.equal(copy.sent.toSorted()[0], STOP);
    });
  }
}

test("rule A21: a continued copy fetches the rows that have changed before its cursor", () => {
  const copy = new PartialCopy("join");
  const { sim, receiver } = copy;
  const key = keyOf("default", NAMES[0]!);
  const before = sim.row(receiver, key);
  sim.node(receiver).crash();
  done(sim, sim.client("writer", { node: N1 }).put(NAMES[0]!, "new"));
  sim.node(receiver).restart();
  copy.finish();
  assert.notDeepEqual(sim.row(receiver, key), before);
  assert.deepEqual(
    copy.sent.filter((each) => each < STOP),
    [key],
  );
});

test("large partitions: a refill reports the rows that it checks after the copy", () => {
  const { sim, receiver, release } = new PartialCopy("refill", 5);
  const report = () => sim.node(receiver).refillReport!;
  assert.deepEqual([report().rows, report().checkedRows], [80, 0]);
  release();
  assert.ok(sim.runUntil(() => report().checkedRows > 0, { within: 20_000 }));
  assert.equal(report().remaining, 1);
});

test("large partitions: the build of an index continues inside a partition after a restart", () => {
  const sim = new Simulation({ seed: 1, nodes: 1, replicas: 1, buckets: BUCKETS });
  sim.runFor(2_000);
  for (let first = 0; first < 1_600; first += 100) {
    const client = sim.client("writer", { node: N1 });
    const puts = NAMES.map((name) => client.put(`${name}-${first}`, `{"n":${first}}`));
    for (const put of puts) done(sim, put);
  }
  const paths = ["n"];
  const query = { bucket: "default", paths, from: "", to: "z", reverse: false, limit: 1 };
  const progress = (): number => {
    const { epoch } = sim.node(N1).layout;
    return sim.node(N1).readIndex({ ...query, epoch, isLinearizable: false })?.progress ?? 0;
  };
  sim.changeBucket("default", { indexes: { byN: { paths } } }, N1);
  assert.ok(sim.runUntil(() => progress() > 700, { within: 20_000 }));
  assert.ok(progress() < COMPLETE);
  sim.node(N1).stop();
  sim.node(N1).restart();
  assert.ok(sim.runUntil(() => progress() > 0, { within: 20_000 }));
  assert.ok(progress() > 600, `the build has started again, at ${progress()}`);
  assert.ok(sim.runUntil(() => progress() === COMPLETE, { within: 20_000 }));
});
