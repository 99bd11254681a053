import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeId } from "../../core/model/node-id.ts";
import { unavailable } from "../../core/retry/call-outcome.ts";
import type { AdminParams } from "../../net/admin-methods.ts";
import type { AdminBackend } from "./catalogue-client.ts";
import { FakeRows, OWNERS } from "../scan/fake-rows.fixture.ts";
import { listBuckets } from "./key-counts.ts";

const layout = new FakeRows().layout();

/** Each partition has one key in every keyspace, which in the bucket `emptied` is deleted. */
function membersWithout(isDown: (node: NodeId, partitions: readonly number[]) => boolean) {
  const admin = async (node: NodeId, _: string, { partitions }: AdminParams<"keys.count">) => {
    if (isDown(node, partitions)) return unavailable("down");
    const counts = ["a/", "a,/", "busy/", "emptied/"].map((keyspace) => {
      const keys = keyspace === "emptied/" ? 0 : partitions.length;
      return { keyspace, keys, isExact: keyspace !== "busy/", expiring: 0, ttlMs: 0 };
    });
    return { counts };
  };
  return { layout: () => layout, admin } as AdminBackend;
}

test("bucket list: another replica reports the partitions of a node that is down", async () => {
  assert.deepEqual(await listBuckets(membersWithout((node) => node === OWNERS[0])), {
    buckets: [
      { name: "a", keys: 2 * layout.partitionCount, isExact: true },
      { name: "busy", keys: layout.partitionCount, isExact: false },
    ],
    isComplete: true,
  });
});

test("bucket list: it is incomplete if no replica of a partition responds", async () => {
  const { isComplete } = await listBuckets(membersWithout((_, its) => its.includes(0)));
  assert.equal(isComplete, false);
});
