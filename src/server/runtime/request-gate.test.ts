import assert from "node:assert/strict";
import { test } from "node:test";
import type { Key } from "../../core/model/keys/key.ts";
import { LOCAL_CLIENT } from "../../core/protocol/request-client.ts";
import { clientRequest } from "../../core/protocol/requests.ts";
import { type GatedRequest, RequestGate } from "./request-gate.ts";

const LARGE = 16 * 1024 * 1024;

class Fixture {
  readonly log: (number | string)[] = [];
  isSaturated = false;
  readonly gate: RequestGate = new RequestGate({
    isSaturated: () => this.isSaturated,
    start: (id) => this.log.push(id),
    reject: (id, { code }) => this.log.push(`${id} ${code}`),
  });

  submit(id: number, key: string, fields: Partial<GatedRequest>): GatedRequest {
    const request = clientRequest({ operation: "get", key: key as Key });
    const defaults = {
      client: LOCAL_CLIENT,
      bytes: 0,
      waitsForCapacity: false,
      timeoutMs: Infinity,
    };
    const gated: GatedRequest = { id, request, state: "new", ...defaults, ...fields };
    this.gate.submit(gated);
    return gated;
  }
}

test("request gate: small requests pass waiting large ones, except for the same key", () => {
  const fixture = new Fixture();
  const first = fixture.submit(1, "b/a", { bytes: LARGE });
  const abandoned = fixture.submit(2, "b/b", { bytes: LARGE });
  fixture.submit(3, "b/c", { bytes: LARGE });
  fixture.submit(4, "b/c", {});
  fixture.submit(5, "b/d", {});
  fixture.gate.finish(abandoned);
  fixture.gate.onTickEnd();
  assert.deepEqual(fixture.log, [1, 5]);
  fixture.gate.finish(first);
  fixture.gate.onTickEnd();
  assert.deepEqual([fixture.log, fixture.gate.isEmpty], [[1, 5, 3, 4], true]);
});

test("request gate: a request waits for capacity until half of its timeout has passed", () => {
  const fixture = new Fixture();
  fixture.isSaturated = true;
  fixture.submit(1, "b/a", { waitsForCapacity: true, timeoutMs: Number.MIN_VALUE });
  fixture.submit(2, "b/b", { waitsForCapacity: true });
  fixture.submit(3, "b/c", {});
  fixture.gate.onTickEnd();
  assert.deepEqual(fixture.log, [3, "1 OVERLOADED"]);
  fixture.isSaturated = false;
  fixture.gate.onTickEnd();
  assert.deepEqual(fixture.log, [3, "1 OVERLOADED", 2]);
});

test("request gate: tokens take turns, for large requests and for capacity", () => {
  for (const bytes of [0, LARGE]) {
    const fixture = new Fixture();
    fixture.isSaturated = true;
    const all = ["heavy", "heavy", "heavy", "light", "light"].map((token, id) => {
      const client = { ...LOCAL_CLIENT, token };
      return fixture.submit(id, `b/${id}`, { bytes, client, waitsForCapacity: true });
    });
    fixture.isSaturated = false;
    for (let ticks = all.length; ticks > 0; ticks--) {
      fixture.gate.onTickEnd();
      for (const gated of all) if (gated.state === "running") fixture.gate.finish(gated);
    }
    assert.deepEqual(fixture.log, [0, 3, 1, 4, 2]);
  }
});
