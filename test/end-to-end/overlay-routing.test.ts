/**
 * Tests how a client without a layout handles stale notices and failed owners. Fake nodes with
 * scripted responses stand in for the cluster.
 */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { GrammeError, type Buckets } from "gramme";
import { nodeId } from "#src/core/model/ring/node-id.ts";
import type { Message } from "#src/core/node/messages.ts";
import { forwardResponse } from "#src/core/protocol/messages.ts";
import { type Outcome, failed } from "#src/core/protocol/outcomes.ts";
import type { OverlayHost } from "#src/overlay/overlay-host.ts";
import { OverlayStore } from "#src/overlay/overlay-store.ts";
import { startOverlay } from "#src/overlay/start-overlay.ts";
import { FakeNode, type Reply } from "../support/fake-node.ts";
import { at, freePorts } from "../support/ports.ts";

const EMPTY = new Uint8Array();
const PARTITIONS = 16;

function answering(outcome: (epoch: number) => Outcome): Reply {
  return (message, { epoch }) =>
    message.kind === "forward-request"
      ? forwardResponse(message.request.id, outcome(epoch))
      : undefined;
}

const rejecting: Reply = answering(() => failed("NOT_OWNER", "not here any more"));

const storing: Reply = answering((epoch) => {
  const receipt = { coordinator: nodeId("fake"), epoch, needed: 1, answered: 1, stored: 1 };
  return { kind: "stored", context: EMPTY, receipt: { ...receipt, hinted: 0, siblings: 1 } };
});

class OverlayFixture {
  readonly overlay: OverlayHost;
  readonly #context: TestContext;

  private constructor(context: TestContext, overlay: OverlayHost) {
    this.#context = context;
    this.overlay = overlay;
  }

  static async start(context: TestContext): Promise<OverlayFixture> {
    const overlay = await startOverlay({ listen: at(0) });
    context.after(() => overlay.close());
    return new OverlayFixture(context, overlay);
  }

  async owner(name: string, reply: Reply): Promise<FakeNode> {
    const node = await FakeNode.start(reply, name);
    this.#context.after(() => node.stop());
    return node;
  }

  /** Announces the given nodes as the owners of every partition. */
  async announce(
    epoch: number,
    ...nodes: readonly Pick<FakeNode, "id" | "address">[]
  ): Promise<void> {
    const owners = nodes.map(({ id, address }) => ({ node: id, address }));
    for (let partition = 0; partition < PARTITIONS; partition++) {
      const notice = { epoch, partitions: PARTITIONS, owners };
      assert.ok(await this.overlay.announce("gramme", partition, notice));
    }
  }

  async cluster(): Promise<Buckets> {
    const cluster = await new OverlayStore(this.overlay).cluster("gramme");
    this.#context.after(() => cluster.close());
    return cluster;
  }
}

function requestCount({ received }: FakeNode): number {
  return received.filter(({ kind }: Message) => kind === "forward-request").length;
}

test("routing: a request that follows a stale notice is rejected and triggers a new lookup", async (context) => {
  const fixture = await OverlayFixture.start(context);
  let isOwner = true;
  const before = await fixture.owner("n1", (message, layout) =>
    (isOwner ? storing : rejecting)(message, layout),
  );
  const now = await fixture.owner("n2", storing);
  await fixture.announce(1, before);
  const cluster = await fixture.cluster();
  await cluster.put("k", 1);
  await fixture.announce(2, now);
  isOwner = false;
  await cluster.put("k", 1);
  assert.deepEqual([requestCount(before), requestCount(now)], [2, 1]);
});

test("routing: a response with a later epoch triggers a new lookup", async (context) => {
  const fixture = await OverlayFixture.start(context);
  const [one, other] = [await fixture.owner("n1", storing), await fixture.owner("n2", storing)];
  await fixture.announce(1, one);
  const cluster = await fixture.cluster();
  await cluster.put("k", 1);
  assert.deepEqual(cluster.ownersOf("k"), ["n1"]);
  await fixture.announce(2, other);
  one.layout = one.layoutOf(2);
  await cluster.put("k", 1);
  await cluster.put("k", 1);
  assert.deepEqual(cluster.ownersOf("k"), ["n2"]);
  assert.deepEqual([requestCount(one), requestCount(other)], [2, 1]);
});

test("routing: after an owner fails a read is retried elsewhere and a write is unknown", async (context) => {
  const fixture = await OverlayFixture.start(context);
  const leaving = await fixture.owner("n1", () => {
    setImmediate(() => void leaving.stop());
    return undefined;
  });
  const [port] = await freePorts(1);
  const gone = { id: nodeId("n0"), address: at(port!) };
  await fixture.announce(1, gone, leaving);
  const cluster = await fixture.cluster();
  await assert.rejects(cluster.put("k", 1, { retries: 0 }), (error) =>
    GrammeError.is(error, "OUTCOME_UNKNOWN"),
  );
  await assert.rejects(cluster.get("k", { retries: 0 }), (error) =>
    GrammeError.is(error, "UNAVAILABLE"),
  );
  const staying = await fixture.owner(
    "n2",
    answering(() => failed("QUORUM_NOT_MET", "it was asked")),
  );
  await fixture.announce(2, gone, leaving, staying);
  await assert.rejects(cluster.get("k", { retries: 0 }), /it was asked/);
});
