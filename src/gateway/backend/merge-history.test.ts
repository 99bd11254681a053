import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { HISTORY_SPANS, type HistorySpan, type Reading } from "../../core/node/reports/history.ts";
import { READINGS_MAX } from "../../net/admin-rules.ts";
import { ReadingHistory } from "../../server/runtime/reading-history.ts";
import { mergeHistory } from "./merge-history.ts";
import { mapCounters } from "../../core/node/reports/counters.ts";

const TICK_MS = 500;

/** Members whose counters grow at known rates, on a virtual clock. */
class Members {
  now = 1_000_000_000;
  /** The reads per second of each member. */
  rate = 100;
  readonly #test: TestContext;
  readonly #all: { id: string; history: ReadingHistory; reads: number }[] = [];

  constructor(t: TestContext) {
    this.#test = t;
    t.mock.timers.enable({ apis: ["setInterval"] });
  }

  /** The member's own clock has an arbitrary origin. All of its reads take 1 to 2 ms. */
  start(id: string): ReadingHistory {
    const origin = this.now - 77 * this.#all.length;
    const read = (): Reading => {
      const { reads } = member;
      const sizes = {
        ...mapCounters(() => 10),
        residentBytes: 1_000,
        cpuMs: (this.now - origin) / 4,
      };
      const durations = [0, 0, 0, 0, reads];
      return { reads, writes: 0, failed: 0, durations, ...sizes };
    };
    const member = { id, history: new ReadingHistory(read, () => this.now - origin), reads: 0 };
    this.#all.push(member);
    member.history.start();
    return member.history;
  }

  run(ms: number, tickMs = TICK_MS): void {
    for (let elapsed = 0; elapsed < ms; elapsed += tickMs) {
      this.now += tickMs;
      for (const member of this.#all) member.reads += (this.rate * tickMs) / 1_000;
      this.#test.mock.timers.tick(tickMs);
    }
  }

  merge(span: HistorySpan, silent?: string): ReturnType<typeof mergeHistory> {
    const replies = this.#all.map(({ id, history }) => {
      return { id, readings: id === silent ? undefined : history.list(span) };
    });
    return mergeHistory(replies, span, this.now);
  }
}

test("history: it adds up members that started at different times", (t) => {
  const members = new Members(t);
  members.start("n0");
  members.run(10_500);
  members.start("n1");
  members.start("n1~p1");
  members.run(10_000);
  const { samples, nodes, unreachable } = members.merge("5m");
  assert.deepEqual(
    samples.map(({ readsPerSecond }) => readsPerSecond),
    [100, 100, 100, 100, 100, 300, 300, 300, 300, 300],
  );
  assert.deepEqual(samples.at(-1), {
    time: members.now,
    readsPerSecond: 300,
    writesPerSecond: 0,
    failedPerSecond: 0,
    p50Ms: 1.5,
    p95Ms: 1.95,
    p99Ms: 1.99,
    cpuShare: 0.75,
    ...mapCounters(() => 30),
    residentBytes: 3_000,
    cpuMs: 10_183,
  });
  assert.deepEqual(
    nodes.map(({ id, readsPerSecond }) => `${id} ${readsPerSecond}`),
    ["n0 100", "n1 200"],
  );
  assert.deepEqual([unreachable, members.merge("5m", "n1~p1").unreachable], [[], ["n1"]]);

  members.run(3_500);
  assert.deepEqual(members.merge("5m").samples.slice(0, 9), samples.slice(0, 9));
});

test("history: it is bounded, covers each span, and ends with the current load", (t) => {
  const members = new Members(t);
  const history = members.start("n0");
  members.run(25 * 3_600_000, 2_000);
  members.rate = 0;
  members.run(4_000, 2_000);
  for (const [index, span] of HISTORY_SPANS.entries()) {
    assert.ok(history.list(span).length <= READINGS_MAX, span);
    const { samples, nodes } = members.merge(span);
    assert.equal(samples.length, [150, 120, 144][index], span);
    assert.equal(samples[0]!.readsPerSecond, 100, span);
    assert.deepEqual([nodes[0]!.readsPerSecond, nodes[0]!.p99Ms], [0, null], span);
  }
  history.stop();
  assert.deepEqual(members.merge("5m"), { samples: [], nodes: [], unreachable: [] });
});
