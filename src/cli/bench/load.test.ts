import assert from "node:assert/strict";
import { test } from "node:test";
import { runLoad } from "./load.ts";
import type { BenchTarget } from "./target.ts";

test("load: at a fixed rate, a stall counts against every request that it delays", async () => {
  let sent = 0;
  const stalling: BenchTarget = {
    send: (_isPut, _key, onResponse) => {
      if (sent++ === 0) setTimeout(onResponse, 200, undefined);
      else queueMicrotask(() => onResponse(undefined));
    },
    close: () => {},
  };
  const plan = { inFlight: 1, rate: 500, keys: 1, seconds: 0.2, warmUpSeconds: 0 };
  const { latency, unsent } = await runLoad(stalling, { ...plan, operation: "get" });
  assert.equal(latency.count + unsent, 100);
  assert.ok(latency.p50Ms > 90, `${latency.p50Ms} ms`);
});
