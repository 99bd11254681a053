import assert from "node:assert/strict";
import type { IncomingMessage } from "node:http";
import { test } from "node:test";
import { resolveGatewayConfig } from "./gateway-settings.ts";
import { HostCheck } from "./host-check.ts";

const LOOPBACK = ["localhost:7480", "127.0.0.1", "[::1]:80"];
const PRIVATE = ["10.0.0.5:7480", "[fd00::1]", "gramme-0:7480", "gramme.shop.svc.cluster.local"];
const PUBLIC = ["evil.example:7480", "127.0.0.1.evil.example", "svc.evil.example", "evil.example."];
const LISTED = "db.example.com:7480";

function acceptedBy(allowAnonymous: boolean, socket = {}): readonly string[] {
  const config = resolveGatewayConfig("http", { listen: "127.0.0.1:0", allowAnonymous }, {});
  const check = new HostCheck(config, [`http://${LISTED}`]);
  return [...LOOPBACK, ...PRIVATE, ...PUBLIC, LISTED].filter((host) => {
    return check.accepts({ headers: { host }, socket } as IncomingMessage);
  });
}

test("host check: a gateway without tokens accepts no name that an attacker can register", () => {
  assert.deepEqual(acceptedBy(false), [...LOOPBACK, LISTED]);
  assert.deepEqual(acceptedBy(true), [...LOOPBACK, ...PRIVATE, LISTED]);
  assert.ok(acceptedBy(true, { encrypted: true }).includes(PUBLIC[0]!));
});
