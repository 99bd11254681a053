/** The spread of a format version between nodes. `nightly/upgrade` tests it with two builds. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeFormatVersion, FORMAT_MAX } from "#src/core/wire/format-version.ts";
import { FRAME_KIND } from "#src/core/wire/frame.ts";
import { startNode } from "#src/server/lifecycle/start-node.ts";
import type { NodeEvent } from "#src/server/runtime/events.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";
import { encodeFrame, NODE, RawConnection } from "../../support/raw-connection.ts";

const PEERS = [{ id: NODE.nodeId, address: NODE.address }];
const SETTINGS = { id: "n0", listen: at((await freePorts(1))[0]!), partitions: 16, peers: PEERS };
/** Its layout epoch differs from the node's, so that the handshake compares no fingerprints. */
const PEER = { ...NODE, layoutEpoch: 99, formatVersion: FORMAT_MAX, formatMax: FORMAT_MAX + 1 };

test("format: a node announces a new version to its connected peers", async (t) => {
  const node = await startNode(SETTINGS);
  t.after(() => node.stop());
  const raw = new RawConnection(node.address);
  raw.sendHandshake(PEER);
  await eventually("the connection", async () => {
    assert.equal(node.status().peers[0]?.state, "connected");
  });
  const announced = (): readonly number[] =>
    raw.frames.filter(({ kind }) => kind === FRAME_KIND.formatVersion).map(({ body }) => body[0]!);
  node.host.raiseFormat(FORMAT_MAX + 1);
  await eventually("the frame", async () => assert.deepEqual(announced(), [FORMAT_MAX + 1]));
  raw.close();
});

test("format: a node disconnects a peer that announces an unsupported version", async (t) => {
  const events: NodeEvent[] = [];
  const node = await startNode(SETTINGS, { onEvent: (event) => events.push(event) });
  t.after(() => node.stop());
  const raw = new RawConnection(node.address);
  raw.sendHandshake(PEER);
  raw.write(encodeFrame((writer) => encodeFormatVersion(writer, FORMAT_MAX + 1)));
  await eventually("the close", async () => {
    const closed = events.find((event) => event.kind === "peer-connection-closed");
    assert.match(closed?.reason ?? "", /upgrade n0 to the release of the other nodes/);
  });
  assert.equal(node.status().formatVersion, FORMAT_MAX);
});
