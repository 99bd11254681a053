import assert from "node:assert/strict";
import { test } from "node:test";
import { resolveOverlaySettings } from "./overlay-settings.ts";

test("overlay settings: a non-loopback address requires allowInsecure", () => {
  const settings = { listen: "0.0.0.0:7500", advertise: "db1:7500" };
  assert.throws(() => resolveOverlaySettings(settings), {
    field: "listen",
    hint: /--allow-insecure/,
  });
  assert.ok(resolveOverlaySettings({ ...settings, allowInsecure: true }).endpoint);
});
