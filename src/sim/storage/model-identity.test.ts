import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../core/base/random.ts";
import { sameIdentity } from "../../core/model/causality/actor.ts";
import { type RestartKind, ModelIdentity } from "./model-identity.ts";

function used(block = 10): ModelIdentity {
  const identity = new ModelIdentity(new Random(1), block);
  for (let i = 0; i < 3; i++) identity.lease.take();
  return identity;
}

test("identity: no kind of restart allocates an epoch twice", () => {
  const kinds: RestartKind[] = ["unclean", "clean", "lost", "unclean", "lost", "clean"];
  const identity = new ModelIdentity(new Random(1), 4);
  const taken: number[] = [];
  for (const kind of kinds) {
    for (let i = 0; i < 3; i++) {
      if (identity.isLeaseLow) identity.extendLease();
      taken.push(identity.lease.take()!);
    }
    identity.onRestart(kind);
  }
  assert.equal(new Set(taken).size, taken.length);
  assert.deepEqual(
    taken,
    taken.toSorted((left, right) => left - right),
  );
});

test("identity: after a kill, all earlier epochs are at or below the boot floor", () => {
  const identity = used();
  identity.onRestart("unclean");
  assert.equal(identity.lease.bootFloor, 10);
  assert.equal(identity.lease.take(), 11);
});

test("identity: a clean stop or an undetected loss does not raise the boot floor", () => {
  for (const kind of ["clean", "lost"] as const) {
    const identity = used();
    const { actor } = identity;
    identity.onRestart(kind);
    assert.equal(identity.lease.bootFloor, 0);
    assert.equal(identity.lease.take(), 4);
    assert.ok(sameIdentity(identity.actor, actor));
  }
});

test("identity: a new identity has a new actor and starts at epoch 1", () => {
  const identity = used();
  const { actor } = identity;
  identity.onRestart("new-identity");
  assert.ok(!sameIdentity(identity.actor, actor));
  assert.equal(identity.lease.take(), 1);
});
