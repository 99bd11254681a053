/** The grants that each bulk request needs. */
import type { Failed } from "../../core/protocol/outcomes.ts";
import type { BulkRequest } from "../../core/wire/bulk-codec.ts";
import type { TokenAccess } from "../../net/auth/token-access.ts";

/**
 * Returns undefined if the token allows the request. Raw rows bypass quorums and cover all buckets,
 * so they need `admin` in addition to access to all keys.
 */
export function checkBulkPermission(access: TokenAccess, request: BulkRequest): Failed | undefined {
  switch (request.kind) {
    case "keys-request":
    case "change-feed-request":
      return access.checkPermission("read", request.prefix);
    case "rows-request":
      return access.checkPermission("admin") ?? access.checkPermission("read");
    case "record-request":
      return access.checkPermission("admin") ?? access.checkPermission("read", request.key);
    case "merge-request":
      return access.checkPermission("admin") ?? access.checkPermission("write");
  }
}
