/**
 * What a client without a layout makes of notices that are old, and of owners that go: the cluster
 * is played by listeners that answer as they are told.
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

const refusing: Reply = answering(() => failed("NOT_OWNER", "not here any more"));

const storing: Reply = answering((epoch) => {
  const receipt = { coordinator: nodeId("fake"), epoch, needed: 1, answered: 1, stored: 1 };
  return { kind: "stored", context: EMPTY, receipt: { ...receipt, hinted: 0, siblings: 1 } };
});

class Stand {
  readonly overlay: OverlayHost;
  readonly #context: TestContext;

  private constructor(context: TestContext, overlay: OverlayHost) {
    this.#context = context;
    this.overlay = overlay;
  }

  static async start(context: TestContext): Promise<Stand> {
    const overlay = await startOverlay({ listen: at(0) });
    context.after(() => overlay.close());
    return new Stand(context, overlay);
  }

  async owner(name: string, reply: Reply): Promise<FakeNode> {
    const node = await FakeNode.start(reply, name);
    this.#context.after(() => node.stop());
    return node;
  }

  /** These own everything. */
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

function asksOf({ received: heard }: FakeNode): number {
  return heard.filter(({ kind }: Message) => kind === "forward-request").length;
}

test("routing: whoever follows an old notice is refused by name, and looks again", async (context) => {
  const stand = await Stand.start(context);
  let isOwner = true;
  const before = await stand.owner("n1", (message, layout) =>
    (isOwner ? storing : refusing)(message, layout),
  );
  const now = await stand.owner("n2", storing);
  await stand.announce(1, before);
  const cluster = await stand.cluster();
  await cluster.put("k", 1);
  await stand.announce(2, now);
  isOwner = false;
  await cluster.put("k", 1);
  assert.deepEqual([asksOf(before), asksOf(now)], [2, 1]);
});

test("routing: an answer of a later epoch says that there is news", async (context) => {
  const stand = await Stand.start(context);
  const [one, other] = [await stand.owner("n1", storing), await stand.owner("n2", storing)];
  await stand.announce(1, one);
  const cluster = await stand.cluster();
  await cluster.put("k", 1);
  assert.deepEqual(cluster.ownersOf("k"), ["n1"]);
  await stand.announce(2, other);
  one.layout = one.layoutOf(2);
  await cluster.put("k", 1);
  await cluster.put("k", 1);
  assert.deepEqual(cluster.ownersOf("k"), ["n2"]);
  assert.deepEqual([asksOf(one), asksOf(other)], [2, 1]);
});

test("routing: of an owner that is gone a read is asked elsewhere, and a write is unknown", async (context) => {
  const stand = await Stand.start(context);
  const leaving = await stand.owner("n1", () => {
    setImmediate(() => void leaving.stop());
    return undefined;
  });
  const [port] = await freePorts(1);
  const gone = { id: nodeId("n0"), address: at(port!) };
  await stand.announce(1, gone, leaving);
  const cluster = await stand.cluster();
  await assert.rejects(cluster.put("k", 1, { retries: 0 }), (error) =>
    GrammeError.is(error, "OUTCOME_UNKNOWN"),
  );
  await assert.rejects(cluster.get("k", { retries: 0 }), (error) =>
    GrammeError.is(error, "UNAVAILABLE"),
  );
  const staying = await stand.owner(
    "n2",
    answering(() => failed("QUORUM_NOT_MET", "it was asked")),
  );
  await stand.announce(2, gone, leaving, staying);
  await assert.rejects(cluster.get("k", { retries: 0 }), /it was asked/);
});
