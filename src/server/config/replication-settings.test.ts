import assert from "node:assert/strict";
import { test } from "node:test";
import { DEFAULT_CONFIG, type NodeConfig } from "../../core/protocol/config.ts";
import { REPLICATION_ENTRIES, toNodeConfig } from "./replication-settings.ts";
import { section, validate } from "./setting.ts";

const MIB = 1024 * 1024;

/** For each numeric setting: its field in the core, and its lowest and highest value. */
const BOUNDS: Readonly<Record<string, readonly [keyof NodeConfig, number, number]>> = {
  "request.timeoutMs": ["requestTimeoutMs", 1, 600_000],
  "request.timeoutMsMax": ["requestTimeoutMsMax", 1, 600_000],
  "request.speculativeReadDelayMs": ["speculativeReadDelayMs", 1, 60_000],
  "request.hedgeRatio": ["hedgeRatio", 0, 1],
  "request.fallbackDelayMs": ["fallbackDelayMs", 1, 60_000],
  "request.inFlightMax": ["inFlightMax", 1, 1_000_000],
  "request.inFlightBytesMax": ["inFlightBytesMax", 1_024, 16 * 1024 ** 3],
  "request.valueBytesMax": ["valueBytesMax", 1, 64 * MIB],
  "request.recordBytesMax": ["recordBytesMax", 1_024, 64 * MIB],
  "request.siblingsMax": ["siblingsMax", 1, 1_000],
  "hints.bytesPerTargetMax": ["hintBytesPerTargetMax", 0, 1024 ** 4],
  "hints.bytesMax": ["hintBytesMax", 0, 1024 ** 4],
  "hints.windowMs": ["hintWindowMs", 1_000, 30 * 86_400_000],
  "hints.expiryMs": ["hintExpiryMs", 0, 365 * 86_400_000],
  "replacement.afterMs": ["replaceAfterMs", 1_000, 365 * 86_400_000],
  "gossip.intervalMs": ["gossipIntervalMs", 10, 5_000],
  "antiEntropy.intervalMs": ["antiEntropyIntervalMs", 1_000, 7 * 86_400_000],
  "hints.deliveryDelayMs": ["hintDeliveryDelayMs", 1, 600_000],
  "background.percentMax": ["backgroundPercentMax", 1, 100],
  "tombstones.gcIntervalMs": ["gcIntervalMs", 10, 86_400_000],
  "tombstones.gcEpochMs": ["gcEpochMs", 10, 600_000],
};

function configOf(input: unknown): NodeConfig {
  return toNodeConfig(validate(section(REPLICATION_ENTRIES), input));
}

test("replication settings: the defaults are valid and cover every field of the core", () => {
  assert.deepEqual(configOf({}), DEFAULT_CONFIG);
});

test("replication settings: each number accepts its bounds and rejects values beyond them", () => {
  for (const [name, [configField, min, max]] of Object.entries(BOUNDS)) {
    const [sectionName = "", field = ""] = name.split(".");
    // The default timeout must stay below its maximum.
    const others = sectionName === "request" ? { timeoutMs: 1, timeoutMsMax: 600_000 } : {};
    const withValue = (value: unknown): NodeConfig =>
      configOf({ [sectionName]: { ...others, [field]: value } });
    for (const value of [min, max]) assert.equal(withValue(value)[configField], value, name);
    const fraction = field === "hedgeRatio" ? max + 0.5 : min + 0.5;
    for (const value of [min - 1, max + 1, fraction, -1, Number.NaN, Infinity, "8", null]) {
      assert.throws(() => withValue(value), { field: name, message: /must be .*from .* to .*got/ });
    }
  }
});

test("replication settings: r and w accept the named levels and 1 to 16", () => {
  for (const field of ["r", "w"] as const) {
    for (const level of ["one", "quorum", "all", 1, 16]) {
      assert.equal(configOf({ request: { [field]: level } })[field], level);
    }
    for (const level of [0, 17, 1.5, "two", "default", Number.NaN, null]) {
      const expected = { field: `request.${field}`, message: /must be one, quorum/ };
      assert.throws(() => configOf({ request: { [field]: level } }), expected);
    }
  }
});

test("replication settings: an unknown key is rejected by name, with a suggestion", () => {
  for (const field of ["quorum", "__proto__", "constructor"]) {
    const request: unknown = JSON.parse(`{"${field}":2}`);
    const message = `request.${field}: there is no such setting`;
    assert.throws(() => configOf({ request }), { message });
  }
  assert.throws(() => configOf({ hints: { window: 1 } }), {
    remedy: "did you mean hints.windowMs?",
  });
});

test("replication settings: the default timeout cannot exceed the maximum", () => {
  assert.throws(() => configOf({ request: { timeoutMs: 5_000, timeoutMsMax: 4_999 } }), {
    message: "request.timeoutMs: must not exceed request.timeoutMsMax, which is 4999 (got 5000)",
  });
});
