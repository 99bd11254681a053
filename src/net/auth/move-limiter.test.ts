import assert from "node:assert/strict";
import { test } from "node:test";
import { Catalogue } from "../../core/model/buckets/catalogue.ts";
import { QUEUE_INDEXES } from "../../core/model/buckets/index-definition.ts";
import { MoveLimiter } from "./move-limiter.ts";

test("move limiter: a canceled move counts for a minute, and a completed one does not", () => {
  const limiter = new MoveLimiter();
  const start = (token: string, now: number, bucket: string, catalogue: Catalogue) =>
    limiter.tryAcquire(token, now, { bucket, change: { group: "g" }, ifEmpty: true }, catalogue);
  let catalogue = Catalogue.EMPTY;
  for (let epoch = 1; epoch <= 100; epoch++) {
    assert.equal(start("app", 0, `b${epoch}`, catalogue), undefined);
    catalogue = catalogue.withPlacement(`b${epoch}`, { movedAt: epoch, endedAt: epoch });
  }
  for (let endedAt = 101; endedAt <= 116; endedAt++) {
    for (const _ of ["first", "second"]) {
      assert.equal(start("app", 0, "full", catalogue), undefined);
    }
    catalogue = catalogue.withPlacement("full", { endedAt });
  }
  for (const bucket of ["full", "other"]) {
    assert.equal(start("app", 1_000, bucket, catalogue)?.retryAfterMs, 59_000);
  }
  const queue = { bucket: "mails", change: { indexes: QUEUE_INDEXES }, ifEmpty: true };
  assert.equal(limiter.tryAcquire("app", 1_000, queue, catalogue)?.code, "OVERLOADED");
  assert.equal(start("other", 1_000, "full", catalogue), undefined);
  assert.equal(start("app", 60_000, "full", catalogue), undefined);
});
