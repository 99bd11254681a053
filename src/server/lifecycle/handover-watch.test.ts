import assert from "node:assert/strict";
import { test } from "node:test";
import { DRAINING, MOVED } from "../../core/model/ring/changes/layout-change.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { nodeId } from "../../core/model/node-id.ts";
import { watchHandover } from "./handover-watch.ts";

const SELF = nodeId("db-3");
const MOVED_CHANGE = { leaving: [SELF], lost: [], stages: [MOVED, MOVED] };
const STABLE = { removed: [] };
const REMOVED = { removed: [SELF] };

function leaving(change: object = {}): object {
  return { ...STABLE, change: { ...MOVED_CHANGE, ...change } };
}

function isHandedOver(layouts: readonly object[], isStaleDataHandedOver = true): boolean {
  const emitters: ((layout: Layout) => void)[] = [];
  let result = false;
  watchHandover(
    {
      id: SELF,
      subsystems: { layouts: { isStaleDataHandedOver } },
      onEvent: (listener) => {
        emitters.push((layout) => listener({ kind: "members-updated", layout }));
        return () => {};
      },
    },
    () => (result = true),
  );
  for (const layout of layouts) emitters[0]!(layout as Layout);
  return result;
}

test("handover watch: a removal after all partitions have moved and were verified counts", () => {
  assert.equal(isHandedOver([STABLE, leaving(), REMOVED]), true);
});

test("handover watch: any other removal keeps the rows", () => {
  assert.equal(isHandedOver([leaving(), REMOVED], false), false, "hints or unverified rows");
  assert.equal(isHandedOver([leaving(), STABLE]), false, "not removed");
  assert.equal(isHandedOver([REMOVED]), false, "removed before this boot");
  assert.equal(isHandedOver([STABLE, REMOVED]), false, "missed the change");
  assert.equal(isHandedOver([leaving({ stages: [MOVED, DRAINING] }), REMOVED]), false);
  assert.equal(isHandedOver([leaving({ lost: [SELF] }), REMOVED]), false);
  assert.equal(isHandedOver([leaving({ leaving: ["db-4"] }), REMOVED]), false);
});
