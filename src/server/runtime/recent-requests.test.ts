import assert from "node:assert/strict";
import { test } from "node:test";
import { BUCKET_CLOSED_DETAIL, failed } from "../../core/protocol/outcomes.ts";
import { RecentRequests } from "./recent-requests.ts";

/** Each entry has the successes and the failures of one second. Returns the final counts. */
function countsAfter(...seconds: readonly (readonly [number, number])[]): readonly number[] {
  const recent = new RecentRequests();
  let counts = recent.read(0);
  for (const [at, [successes, failures]] of seconds.entries()) {
    for (let count = 0; count < successes; count++) recent.onSucceeded();
    for (let count = 0; count < failures; count++) recent.onFailed(failed("OUTCOME_UNKNOWN", ""));
    counts = recent.read((at + 1) * 1_000);
  }
  return [counts.succeeded, counts.failed];
}

function repeat(count: number, second: readonly [number, number]): (readonly [number, number])[] {
  return Array.from({ length: count }, () => second);
}

test("recent requests: a busy node counts three seconds, and a quiet one ten", () => {
  assert.deepEqual(countsAfter([9_000, 0], ...repeat(3, [0, 50])), [0, 150]);
  assert.deepEqual(countsAfter([0, 9_000], ...repeat(3, [50, 0])), [150, 0]);
  assert.deepEqual(countsAfter(...repeat(30, [0, 1])), [0, 10]);
  assert.deepEqual(countsAfter([0, 9_000], ...repeat(10, [0, 0])), [0, 0]);
});

test("recent requests: only a failure on the side of the server counts as one", () => {
  const recent = new RecentRequests();
  recent.read(0);
  for (const code of ["CONFLICT", "INVALID_REQUEST", "FORBIDDEN", "BUCKET_FULL"] as const) {
    recent.onFailed(failed(code, ""));
  }
  recent.onFailed(failed("OVERLOADED", `the bucket ${BUCKET_CLOSED_DETAIL}`));
  recent.onFailed(failed("OVERLOADED", "too many requests"));
  assert.deepEqual(recent.read(1), { succeeded: 4, failed: 1 });
  recent.reset(2);
  assert.deepEqual(recent.read(3), { succeeded: 0, failed: 0 });
});
