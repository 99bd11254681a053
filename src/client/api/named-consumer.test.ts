import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { ClientClock } from "../request/clock.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { acquireLease, type Lease } from "./handlers/consumer-lease.ts";
import { type ConsumerDeps, type ConsumerState, NamedConsumer } from "./named-consumer.ts";
import type { AtomicBatchResult } from "./atomic-batch.ts";

type Fault = "none" | "unreachable" | "no-response";

/** The keys of one consumer, and a clock that the test advances. */
class World {
  state: ConsumerState | undefined = undefined;
  now = 0;
  heldUntil = 0;
  #version = 0;
  readonly #timers: Set<{ readonly at: number; readonly action: () => void }> = new Set();

  async advance(ms: number): Promise<void> {
    for (const end = this.now + ms; this.now < end; await nextTurn()) {
      this.now += 250;
      for (const timer of [...this.#timers]) {
        if (timer.at <= this.now && this.#timers.delete(timer)) timer.action();
      }
    }
  }

  consumer(faultOf: () => Fault): NamedConsumer {
    const reach = (): void => {
      if (faultOf() !== "unreachable") return;
      throw new GrammeError("UNAVAILABLE", "", { retryable: true });
    };
    const states: ConsumerDeps["states"] = {
      getVersioned: async () => {
        reach();
        return { value: this.state, version: `${this.#version}`, fencingToken: undefined };
      },
      has: async () => this.now < this.heldUntil,
      atomicBatch: async ([state, held], options) => {
        reach();
        const check = options.checks![0]!;
        assert.ok(state?.type === "put" && "ifVersion" in check);
        if (check.ifVersion !== `${this.#version}`) throw new GrammeError("CONFLICT", "");
        this.state = state.value as ConsumerState;
        if (held !== undefined) this.heldUntil = held.type === "put" ? this.now + held.ttlMs! : 0;
        this.#version++;
        if (faultOf() === "no-response") throw new GrammeError("OUTCOME_UNKNOWN", "");
        return [{ type: "put", version: `${this.#version}` } as AtomicBatchResult];
      },
      delete: () => assert.fail("the consumer was removed"),
    };
    const clock: Pick<ClientClock, "now" | "after"> = {
      now: () => this.now,
      after: (ms, action) => {
        const timer = { at: this.now + ms, action };
        this.#timers.add(timer);
        return () => this.#timers.delete(timer);
      },
    };
    return new NamedConsumer({ states, clock } as ConsumerDeps, "orders", "indexer");
  }
}

class Process {
  readonly consumer: NamedConsumer;
  fault: Fault = "none";
  lease: Lease | undefined = undefined;

  constructor(world: World, commitsItself = true) {
    this.consumer = world.consumer(() => this.fault);
    void this.#run(commitsItself);
  }

  async #run(commitsItself: boolean): Promise<void> {
    await this.consumer.register("orders/", async () => "start");
    const attempts = acquireLease(this.consumer, new AbortController().signal, commitsItself);
    let attempt = await attempts.next();
    while (attempt.done !== true) attempt = await attempts.next();
    this.lease = attempt.value;
  }
}

test("consumer: an owner that is cut off stops before a standby takes over", async () => {
  const world = new World();
  const [owner, standby] = [new Process(world), new Process(world)];
  await world.advance(30_000);
  const lease = owner.lease!;
  lease.markDone({ cursor: "committed" });
  await world.advance(1_000);
  owner.fault = "unreachable";
  lease.markDone({ cursor: "uncommitted" });
  while (standby.lease === undefined) {
    const wasValid = lease.isValid;
    await world.advance(250);
    assert.ok(!wasValid || standby.lease === undefined);
  }
  assert.ok(world.now <= 43_000);
  owner.fault = "none";
  const confirming = lease.confirm();
  await world.advance(1_000);
  assert.equal(await confirming, false);
  await lease.release();
  assert.deepEqual([world.state!.cursor, world.now < world.heldUntil], ["committed", true]);
});

test("consumer: an owner continues after an outage and after lost responses", async () => {
  const world = new World();
  const owner = new Process(world);
  await world.advance(1_000);
  for (const fault of ["unreachable", "no-response"] as const) {
    owner.fault = fault;
    await world.advance(20_000);
    assert.equal(owner.lease!.isValid, false);
    owner.fault = "none";
    await world.advance(1_000);
    assert.equal(owner.lease!.isValid, true);
  }
});

test("consumer: a client that commits its own cursors loses the lease when it stops", async () => {
  const world = new World();
  const owner = new Process(world, false);
  await world.advance(1_000);
  const lease = owner.lease!;
  lease.markDone({ cursor: "only sent" });
  for (let count = 0; count < 3; count++) {
    await owner.consumer.commit(lease.id, "processed");
    await world.advance(20_000);
  }
  assert.ok(lease.isValid);
  await world.advance(15_000);
  await assert.rejects(lease.confirm(), { code: "TIMED_OUT" });
  await lease.release();
  assert.deepEqual([world.state!.cursor, world.now < world.heldUntil], ["processed", false]);
});

test("consumer: a process that starts long after a crash gets the lease at once", async () => {
  const world = new World();
  const crashed = new Process(world);
  await world.advance(1_000);
  crashed.fault = "unreachable";
  await world.advance(60_000);
  const next = new Process(world);
  await world.advance(250);
  assert.ok(next.lease?.isValid);
});
