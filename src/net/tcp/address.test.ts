import assert from "node:assert/strict";
import { test } from "node:test";
import { formatAddress, parseAddress } from "./address.ts";

test("address: valid addresses round-trip", () => {
  for (const text of [
    "127.0.0.1:7411",
    "localhost:0",
    "db-7.example.com:65535",
    "node_1:80",
    "example.com.:1",
    "[::1]:7411",
    "[fe80::1%eth0]:7411",
    "[::ffff:10.0.0.5]:1",
  ]) {
    const address = parseAddress(text);
    assert.ok(!("problem" in address), `${text}: ${JSON.stringify(address)}`);
    assert.equal(formatAddress(address), text);
  }
});

test("address: the problem identifies the invalid part", () => {
  for (const [text, problem] of [
    ["", /host:port/],
    ["localhost", /host:port/],
    [":7411", /a host must be/],
    ["localhost:", /a port must be/],
    ["localhost:65536", /a port must be/],
    ["localhost:-1", /a port must be/],
    ["localhost:7x", /a port must be/],
    ["::1:7411", /a host must be/],
    ["[localhost]:7411", /a host must be/],
    ["[::1:7411", /a host must be/],
    ["user@host:1", /a host must be/],
    ["ho st:1", /a host must be/],
    ["-a:1", /a host must be/],
    [`${"a".repeat(254)}:1`, /a host must be/],
  ] as const) {
    const address = parseAddress(text);
    assert.ok("problem" in address, text);
    assert.match(address.problem, problem);
  }
});
