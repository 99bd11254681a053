import assert from "node:assert/strict";
import { test } from "node:test";
import { clientRequest } from "../../core/protocol/requests.ts";
import { keyOf } from "../../core/model/ring/key.ts";
import { ClientAdmission } from "./admission.ts";
import { DEFAULT_REMOTE_OPTIONS } from "./remote-options.ts";

const key = keyOf("test", "a");
const put = (bytes: number): ReturnType<typeof clientRequest> =>
  clientRequest({ operation: "put", key, value: new Uint8Array(bytes) });

test("admission: a completed request frees its capacity", () => {
  const admission = new ClientAdmission({ ...DEFAULT_REMOTE_OPTIONS, inFlightMax: 2 });
  assert.equal(admission.isEmpty, true);
  for (let count = 0; count < 2; count++) {
    assert.equal(admission.rejection(put(1)), undefined);
    admission.add(put(1));
  }
  const rejection = admission.rejection(put(1));
  assert.ok(rejection?.kind === "failed");
  assert.deepEqual([rejection.code, rejection.needed, rejection.got], ["OVERLOADED", 2, 3]);
  assert.ok(rejection.retryAfterMs > 0);
  admission.remove(put(1));
  assert.equal(admission.rejection(put(1)), undefined);
  admission.remove(put(1));
  assert.equal(admission.isEmpty, true);
});

test("admission: the size includes key and context, and a sole request always fits", () => {
  const admission = new ClientAdmission({ ...DEFAULT_REMOTE_OPTIONS, inFlightBytesMax: 100 });
  assert.equal(admission.rejection(put(1_000)), undefined);
  admission.add(put(100 - key.length - 1));
  assert.equal(admission.rejection({ ...put(0), key: keyOf("b", "k") })?.kind, "failed");
  const context = new Uint8Array(2);
  admission.remove(put(100 - key.length - 1));
  admission.add(put(80 - key.length));
  assert.equal(admission.rejection(put(20 - key.length)), undefined);
  assert.equal(admission.rejection({ ...put(20 - key.length), context })?.kind, "failed");
});
