/** Tests that a transaction reports the outcome of its commit, even if its time is up by then. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Store } from "#src/client/api/store.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import type { OutcomeCallback } from "#src/client/request/backend.ts";
import type { ClientRequest } from "#src/core/protocol/requests.ts";
import { lostResponse } from "#src/core/retry/call-outcome.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";

const TIMEOUT_MS = 60_000;

const cluster = await LocalCluster.start({ count: 1, settings: { partitions: 16 } });
const client = await RemoteClient.connect(cluster.addresses);
const db = new Store({ backend: client, rows: client, status: async () => [] });
after(() => client.close().then(() => cluster.stop()));

for (const isLost of [true, false]) {
  const outcome = isLost ? "an unknown outcome" : "a success";
  test(`a transaction that has claimed turns reports ${outcome} after its deadline`, async (t) => {
    const accounts = db.bucket<number>(`accounts-${isLost}`);
    for (const key of ["a", "b", "c"]) await accounts.put(key, 0);
    const [submit, now] = [client.submit.bind(client), performance.now.bind(performance)];
    let [runCount, skippedMs] = [0, 0];
    t.mock.method(performance, "now", () => now() + skippedMs);
    t.mock.method(client, "submit", (request: ClientRequest, settle: OutcomeCallback) => {
      const isCommit = request.operation === "batch" && request.body.items.length > 0;
      if (!isCommit || runCount < 2) return submit(request, settle);
      return submit(request, (result) => {
        skippedMs = TIMEOUT_MS;
        settle(isLost ? lostResponse(false, "the response was lost") : result);
      });
    });
    const transfer = db.transaction(
      async (tx) => {
        const own = tx.in(accounts);
        const balance = (await own.get("a"))!;
        // The first run has a conflict, and claims a turn for "c" that the second run does not use.
        if (++runCount === 1) {
          await own.get("c");
          await tx.outside(() => accounts.put("a", 100));
        }
        own.put("a", balance - 10);
        own.put("b", 10);
      },
      { timeoutMs: TIMEOUT_MS },
    );
    await (isLost ? assert.rejects(transfer, { code: "OUTCOME_UNKNOWN" }) : transfer);
    t.mock.reset();
    assert.deepEqual([await accounts.get("a"), await accounts.get("b")], [90, 10]);
  });
}
