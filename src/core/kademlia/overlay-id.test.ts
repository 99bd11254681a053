import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { Random } from "../base/random.ts";
import { parseOverlayId, overlayIdOfKey, overlayIdOfNode, randomOverlayId } from "./overlay-id.ts";
import { OVERLAY_ID_BYTES, formatOverlayId } from "./overlay-id.ts";
import { keyOf } from "../model/ring/key.ts";
import { checkNodeId, nodeId } from "../model/ring/node-id.ts";

test("overlay ids: are derived from names, with separate hashes for keys and nodes", () => {
  const expected = createHash("sha256").update("node/n7").digest("hex").slice(0, 40);
  assert.equal(formatOverlayId(overlayIdOfNode(nodeId("n7"))), expected);
  assert.equal(overlayIdOfKey(keyOf("b", "k")).length, OVERLAY_ID_BYTES);
  assert.notEqual(overlayIdOfKey(keyOf("b", "k")), overlayIdOfNode(nodeId("k")));
});

test("overlay ids: the hex form round-trips and is a valid node id", () => {
  const random = new Random(7);
  for (let i = 0; i < 100; i++) {
    const id = randomOverlayId(random);
    const formatted = formatOverlayId(id);
    assert.equal(parseOverlayId(formatted), id);
    assert.equal(checkNodeId(formatted), undefined);
  }
  for (const text of ["", "7", "g".repeat(40), "A".repeat(40), "0".repeat(41)]) {
    assert.equal(parseOverlayId(text), undefined, text);
  }
});
