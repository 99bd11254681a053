/**
 * Loads `node:crypto` on first use. It takes several milliseconds to load, and a client without a
 * token or TLS never needs it.
 */
import type * as Crypto from "node:crypto";

export function nodeCrypto(): typeof Crypto {
  return process.getBuiltinModule("node:crypto");
}
