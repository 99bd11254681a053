import assert from "node:assert/strict";
import { test } from "node:test";
import { assert as coreAssert } from "../../core/base/assert.ts";
import { Random } from "../../core/base/random.ts";
import { parseSipKey } from "../../core/base/hashes/siphash.ts";
import { LAN_MEMBERSHIP } from "../../core/cluster/membership/membership-config.ts";
import { DEFAULT_LAYOUT_CONFIG } from "../../core/cluster/rebalance/layout-config.ts";
import { LAYOUT_REQUEST } from "../../core/cluster/rebalance/messages.ts";
import { EpochLease } from "../../core/model/causality/epoch-lease.ts";
import type { BucketSettingsChange } from "../../core/model/buckets/catalogue.ts";
import { withBucketPlaced } from "../../core/model/ring/changes/bucket-move.ts";
import { keyOf } from "../../core/model/keys/key.ts";
import { nodeId } from "../../core/model/node-id.ts";
import type { Message } from "../../core/node/messages.ts";
import { DEFAULT_CONFIG } from "../../core/protocol/config.ts";
import { forwardResponse, forwardRequest, GOODBYE, hello } from "../../core/protocol/messages.ts";
import type { Outcome } from "../../core/protocol/outcomes.ts";
import { LOCAL_CLIENT } from "../../core/protocol/request-client.ts";
import { clientRequest } from "../../core/protocol/requests.ts";
import { DEFAULT_ANTI_ENTROPY_CONFIG } from "../../core/repair/anti-entropy/config.ts";
import { DEFAULT_TOMBSTONE_GC_CONFIG } from "../../core/repair/tombstone-gc/config.ts";
import type { Engine, EngineEvents } from "../../core/storage/engine.ts";
import { MemoryEngine } from "../../core/storage/memory-engine.ts";
import { Tick } from "../../net/tcp/tick.ts";
import { resolveSettings, initialLayout } from "../config/node-settings.ts";
import type { NodeEvent } from "./events.ts";
import { Host } from "./host.ts";
import type { HostDeps, Transport } from "./host-deps.ts";
import { NodeLog } from "./node-log.ts";
import { callOf } from "../../core/commands/command.ts";
import { REPLACE } from "../../core/commands/keys.ts";

const HASH_SECRET = { high: 1, low: 2 };
const N2 = nodeId("n2");
const KEY = keyOf("default", "a");
const VALUE = new Uint8Array([1, 2, 3]);

class RecordingTransport implements Transport {
  readonly sent: Message[] = [];
  readonly calls: string[] = [];

  send(_to: string, message: Message): void {
    this.sent.push(message);
  }
  contact(address: string): void {
    this.calls.push(`contact ${address}`);
  }
  updateLayout(): void {
    this.calls.push("follow");
  }
  announceFormat(version: number): void {
    this.calls.push(`announceFormat ${version}`);
  }
  formatMaxOf(): undefined {
    return undefined;
  }
  stopAccepting(): void {
    this.calls.push("stopAccepting");
  }
  close(): Promise<void> {
    this.calls.push("close");
    return Promise.resolve();
  }
  abort(): void {
    this.calls.push("abort");
  }
}

type EngineFactory = (events: EngineEvents) => Engine;

function hostOf(
  members: number,
  engine: EngineFactory = (events) => new MemoryEngine(events, HASH_SECRET),
  identityStore?: HostDeps["identityStore"],
  bucket: BucketSettingsChange = {},
): { readonly host: Host; readonly transport: RecordingTransport; readonly events: NodeEvent[] } {
  const peers = [{ id: "n2", address: "127.0.0.1:2" }].slice(0, members - 1);
  const settings = resolveSettings({ id: "n1", listen: "127.0.0.1:1", peers });
  const layout = withBucketPlaced(initialLayout(settings), "default", bucket);
  assert.ok(!("problem" in layout));
  const host = new Host({
    log: new NodeLog("n0"),
    id: settings.id,
    actor: { high: 1, low: 2 },
    address: "127.0.0.1:1",
    generation: 1,
    config: DEFAULT_CONFIG,
    membership: LAN_MEMBERSHIP,
    antiEntropy: DEFAULT_ANTI_ENTROPY_CONFIG,
    tombstoneGc: DEFAULT_TOMBSTONE_GC_CONFIG,
    rebalance: DEFAULT_LAYOUT_CONFIG,
    layout,
    seeds: [],
    epochs: EpochLease.forProcess(),
    secret: parseSipKey(new Uint8Array(16)),
    random: new Random(1),
    engine,
    identityStore,
    tick: new Tick(),
    drainMs: 20,
    maxMemory: settings.maxMemory,
  });
  const transport = new RecordingTransport();
  host.attach(transport);
  const events: NodeEvent[] = [];
  host.onEveryEvent((event) => events.push(event));
  return { host, transport, events };
}

const put = clientRequest({ operation: "put", key: KEY, value: VALUE });
const get = clientRequest({ operation: "get", key: KEY });

function settled(host: Host, request: typeof put): Promise<Outcome> {
  return new Promise((resolve) => host.submit(request, resolve));
}

const endOfTick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test("host: runs the callback after submit returns, within the same tick", async () => {
  const { host } = hostOf(1);
  const outcomes: Outcome[] = [];
  host.submit(put, (outcome) => outcomes.push(outcome));
  host.submit(get, (outcome) => outcomes.push(outcome));
  assert.deepEqual(outcomes, []);
  await endOfTick();
  assert.deepEqual(new Set(outcomes.map(({ kind }) => kind)), new Set(["found", "stored"]));
  await host.close();
});

test("host: announces a format version once it is stored, and stops if it cannot be", () => {
  const { host, transport } = hostOf(2, undefined, {
    formatVersion: 2,
    storeFormatVersion: (version) => {
      if (version === 4) throw new Error("the disk has failed");
      transport.calls.push(`store ${version}`);
    },
    measureSpace: () => undefined,
    renewLease: () => {},
    checkDirectory: () => {},
    storeAddress: () => {},
    close: () => Promise.resolve(),
  });
  const errors: unknown[] = [];
  host.onFatal((error) => errors.push(error));
  for (const version of [1, 2, 3, 3, 4, 5]) host.raiseFormat(version);
  assert.deepEqual(transport.calls, ["store 3", "announceFormat 3", "abort"]);
  assert.deepEqual([host.formatVersion, host.state], [3, "stopped"]);
  assert.match(errors.map(String).join(), /^DiskFailureError: the disk has failed$/);
});

test("host: a callback can submit another request without re-entering the node", async () => {
  const { host } = hostOf(1);
  let rounds = 0;
  await new Promise<void>((resolve) => {
    const again = (): void => {
      if (++rounds === 100) resolve();
      else host.submit(rounds % 2 === 0 ? put : get, again);
    };
    again();
  });
  assert.equal(rounds, 100);
  await host.close();
});

test("host: overrides the wall time and the forwarded flag of a client's request", async () => {
  const { host } = hostOf(1);
  const before = Date.now();
  await settled(host, { ...put, wallMs: 5, forwarded: true });
  const outcome = await settled(host, get);
  assert.ok(outcome.kind === "found");
  assert.ok(outcome.siblings[0]!.writtenMs >= before);
  await host.close();
});

test("host: responds once per request, with the requester's own id", async () => {
  const { host } = hostOf(1);
  const results: string[] = [];
  const requester = {
    client: LOCAL_CLIENT,
    onOutcome: (requestId: number, { kind }: Outcome) => results.push(`${requestId} ${kind}`),
  };
  host.handleRequest(put, requester, 77);
  host.handleRequest(put, requester, 77);
  await endOfTick();
  assert.deepEqual(results, ["77 stored", "77 stored"]);
  await host.close();
});

test("host: responds to a forwarded request through the transport", async () => {
  const { host, transport } = hostOf(2);
  host.receive(N2, hello(1, 1, 0));
  host.receive(N2, forwardRequest({ ...get, id: 9, forwarded: true, r: "one" }));
  await endOfTick();
  const results = transport.sent.filter(({ kind }) => kind === "forward-response");
  assert.deepEqual(
    results.map(
      (message) => message.kind === "forward-response" && [message.id, message.outcome.kind],
    ),
    [[9, "not-found"]],
  );
  await host.close();
});

test("host: fires the node's deadlines without further input", async () => {
  const { host, transport } = hostOf(2);
  host.receive(N2, hello(1, 1, 0));
  const outcome = await settled(host, { ...put, timeoutMs: 20, w: "all" });
  assert.equal(outcome.kind === "failed" && outcome.code, "OUTCOME_UNKNOWN");
  assert.ok(transport.sent.some(({ kind }) => kind === "write"));
  await host.close();
});

test("host: waits for a late engine completion and handles it at the end of the tick", async () => {
  const waiting: (() => void)[] = [];
  const { host } = hostOf(1, (events) => {
    return new MemoryEngine(
      {
        completed: (token, reply) => waiting.push(() => events.completed(token, reply)),
        failed: (problem) => events.failed(problem),
      },
      HASH_SECRET,
    );
  });
  const outcomes: Outcome[] = [];
  host.submit(put, (outcome) => outcomes.push(outcome));
  await endOfTick();
  await endOfTick();
  assert.equal(outcomes.length, 0);
  for (const complete of waiting) complete();
  assert.equal(outcomes.length, 0);
  await endOfTick();
  assert.equal(outcomes[0]!.kind, "stored");
  await host.close();
});

test("host: an exception inside the node stops the host and is reported", async () => {
  const { host, transport } = hostOf(1, (events) => {
    const engine = new MemoryEngine(events, HASH_SECRET);
    engine.write = () => {
      coreAssert(false, "the disk lied");
    };
    return engine;
  });
  const fatal: unknown[] = [];
  host.onFatal((error) => fatal.push(error));
  const outcomes: string[] = [];
  const record = (outcome: Outcome): void => {
    outcomes.push(outcome.kind === "failed" ? `${outcome.code} ${outcome.detail}` : outcome.kind);
  };
  host.submit(put, record);
  host.submit(put, record);
  host.submit(get, record);
  await endOfTick();
  assert.equal(String(fatal), "AssertionFailure: the disk lied");
  assert.deepEqual(transport.calls, ["abort"]);
  assert.equal(host.state, "stopped");
  assert.equal(outcomes.length, 3);
  assert.match(outcomes[0]!, /^OUTCOME_UNKNOWN the node has stopped: the disk lied/);
  assert.match(outcomes[2]!, /^QUORUM_NOT_MET/);

  const sentBefore = transport.sent.length;
  host.receive(N2, LAYOUT_REQUEST);
  host.receive(N2, GOODBYE);
  host.receive(N2, forwardResponse(1, { kind: "failed" } as never));
  assert.equal(transport.sent.length, sentBefore);
  assert.equal(fatal.length, 1);
});

test("host: an exception in a callback is uncaught and does not affect other requests", async () => {
  const { host } = hostOf(1);
  const listeners = process.listeners("uncaughtException");
  process.removeAllListeners("uncaughtException");
  const thrown: unknown[] = [];
  process.on("uncaughtException", (error) => thrown.push(error));
  host.submit(put, () => {
    throw new Error("mine");
  });
  const outcome = await settled(host, get);
  assert.equal(outcome.kind, "found");
  await endOfTick();
  await endOfTick();
  process.removeAllListeners("uncaughtException");
  for (const listener of listeners) process.on("uncaughtException", listener);
  assert.equal(String(thrown), "Error: mine");
  assert.equal(host.state, "running");
  await host.close();
});

test("host: never runs the callback of a canceled request, even on close", async () => {
  const { host } = hostOf(2);
  host.receive(N2, hello(1, 1, 0));
  let isSettled = false;
  const id = host.submit({ ...put, w: "all" }, () => {
    isSettled = true;
  });
  host.cancel(id);
  host.cancel(id);
  host.cancel(123_456);
  // This request already has an outcome, but its callback has not run yet.
  host.cancel(
    host.submit({ ...get, r: 99 }, () => {
      isSettled = true;
    }),
  );
  await host.close();
  await endOfTick();
  assert.equal(isSettled, false);
});

test("host: close waits a bounded time for open requests, then fails them", async () => {
  const { host, transport } = hostOf(2);
  host.receive(N2, hello(1, 1, 0));
  const write = settled(host, { ...put, w: "all", timeoutMs: 5_000 });
  const read = settled(host, { ...get, r: "all", timeoutMs: 5_000 });
  const closing = host.close();
  assert.equal(host.close(), closing);
  assert.equal(host.state, "stopping");
  await closing;
  assert.equal(host.state, "stopped");
  const [written, found] = await Promise.all([write, read]);
  assert.equal(written.kind === "failed" && written.code, "OUTCOME_UNKNOWN");
  assert.equal(found.kind === "failed" && found.code, "QUORUM_NOT_MET");
  assert.deepEqual(transport.calls, ["stopAccepting", "close"]);
});

test("host: delivers events until the listener is removed", async () => {
  const { host, events } = hostOf(1);
  const received: string[] = [];
  const stop = host.onEvent(({ kind }) => received.push(kind));
  await settled(host, put);
  const count = received.length;
  assert.ok(count > 0);
  stop();
  await settled(host, put);
  assert.equal(received.length, count);
  assert.ok(events.length > count);
  await host.close();
});

test("host: a write rejected for lack of memory counts as failed, and has no latency", async () => {
  const { host, events } = hostOf(1, (sink) =>
    Object.defineProperty(new MemoryEngine(sink, HASH_SECRET), "memoryBytes", { value: Infinity }),
  );
  await settled(host, put);
  await settled(host, get);
  assert.deepEqual(
    events.flatMap((event) => (event.kind === "request-finished" ? event.outcome : [])),
    ["OUT_OF_MEMORY", "not-found"],
  );
  const { writes, failed, readLatency, writeLatency } = host.requests.status();
  assert.deepEqual([writes, failed, writeLatency.count, readLatency.count], [1, 1, 0, 1]);
  const body = callOf(REPLACE, { value: new Uint8Array(10), ttlMs: undefined });
  const update = await settled(host, clientRequest({ operation: "mutate", key: KEY, body }));
  assert.equal(update.kind === "failed" && update.code, "OUT_OF_MEMORY");
  await host.close();
});

test("host: a full node runs no ticks while it has no input", async (t) => {
  for (const [name, value] of [
    ["memoryBytes", Infinity],
    ["isFull", true],
  ] as const) {
    let ticks = 0;
    const { host } = hostOf(1, (sink) =>
      Object.defineProperties(new MemoryEngine(sink, HASH_SECRET), {
        [name]: { value },
        flush: { value: () => ticks++ },
      }),
    );
    t.after(() => host.close());
    // The first tick notices the shortage, and the second one tries to free space.
    await settled(host, get);
    await settled(host, get);
    for (let turn = 0; turn < 10; turn++) await endOfTick();
    ticks = 0;
    for (let turn = 0; turn < 100; turn++) await endOfTick();
    // A timer of the node may cause a few.
    assert.ok(ticks < 50, `${ticks} ticks with ${name}`);
  }
});

test("host: a disk that is too full to trim a journal is not asked again on every tick", async (t) => {
  let [isFull, rejected] = [false, 0];
  const createEngine: EngineFactory = (sink) => {
    const engine = new MemoryEngine(sink, HASH_SECRET);
    const write = engine.write.bind(engine);
    engine.write = (writes, token) => {
      if (!isFull) return write(writes, token);
      rejected++;
      sink.completed(token, "full");
      return false;
    };
    return Object.defineProperty(engine, "isFull", { get: () => isFull });
  };
  const { host } = hostOf(1, createEngine, undefined, { journal: { retentionMs: 60_000 } });
  t.after(() => host.close());
  host.start();
  t.mock.getter(host.memory, "journalBytesKept", () => 0);
  const large = clientRequest({ operation: "put", key: KEY, value: new Uint8Array(100_000) });
  for (let count = 0; count < 3; count++) await settled(host, large);
  isFull = true;
  await settled(host, get);
  await settled(host, get);
  for (let turn = 0; turn < 100; turn++) await endOfTick();
  assert.ok(rejected > 0 && rejected < 50, `${rejected} writes were rejected`);
});

test("host: counts the requests that fail, and those that are open after the timeout", async (t) => {
  const { host } = hostOf(2);
  host.condition();
  await settled(host, put);
  assert.equal(host.condition().recentWrites.failed, 1);
  const id = host.submit({ ...put, timeoutMs: 60_000 }, () => {});
  assert.equal(host.condition().recentWrites.overdue, 0);
  const later = performance.now() + 1_001;
  t.mock.method(performance, "now", () => later);
  assert.deepEqual(host.condition().recentWrites, { succeeded: 0, failed: 1, overdue: 1 });
  host.cancel(id);
  assert.deepEqual(host.condition().recentWrites, { succeeded: 0, failed: 2, overdue: 0 });
  t.mock.restoreAll();
  await host.close();
});
