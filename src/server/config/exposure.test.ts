import assert from "node:assert/strict";
import { test } from "node:test";
import { rejectInsecureListen } from "./exposure.ts";

test("exposure: rejects plain TCP only on non-loopback addresses", () => {
  const tls = { ca: "ca.crt", cert: "n0.crt", key: "n0.key" };
  for (const listen of ["127.0.0.1:7400", "127.0.1.1:7400", "localhost:7400", "[::1]:7400"]) {
    rejectInsecureListen({ listen });
  }
  for (const listen of ["0.0.0.0:7400", "[::]:7400", "db0:7400", "127.example.com:7400"]) {
    assert.throws(() => rejectInsecureListen({ listen }), /listen: without TLS/, listen);
    rejectInsecureListen({ listen, tls });
    rejectInsecureListen({ listen, allowInsecure: true });
    assert.throws(() => rejectInsecureListen({ listen, tls: { ...tls, optional: true } }));
  }
});
