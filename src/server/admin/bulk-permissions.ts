/** The grants that each bulk request needs. */
import {
  BACKUP_CONSUMER,
  FROM_NOW,
  isBackupJournal,
  type JournalQuery,
  WATCH_LEASE_MS,
} from "../../core/journal/reads.ts";
import type { Failed } from "../../core/protocol/outcomes.ts";
import type { BulkRequestBody } from "../../core/wire/bulk-codec.ts";
import type { Permission } from "../../net/auth/grant.ts";
import type { TokenAccess } from "../../net/auth/token-access.ts";
import { CONSUMERS_BUCKET } from "../../core/model/buckets/catalogue.ts";

/**
 * Returns undefined if the token allows the request. Raw rows bypass quorums and cover all buckets,
 * so they need `admin` in addition to access to all keys.
 */
export function checkBulkPermission(
  access: TokenAccess,
  request: BulkRequestBody,
): Failed | undefined {
  const check = (permission: Permission, prefix = ""): Failed | undefined =>
    access.checkPermission(permission, prefix, request.kind);
  switch (request.kind) {
    case "keys-request":
      return check("read", request.prefix);
    case "index-request":
      return check("read", `${request.bucket}/`);
    case "pubsub-request":
      return check("read");
    case "journal-request":
      if (isOfBackup(request)) {
        return check("admin") ?? check("read");
      }
      if (request.consumer !== "") {
        const denial = check(
          "write",
          `${CONSUMERS_BUCKET}/${request.journal}/${request.consumer}/`,
        );
        // The removal of a consumer reads nothing.
        if (denial !== undefined || isReportOnly(request)) return denial;
      }
      return check("read", request.prefix || `${request.journal}/`);
    case "rows-request":
      return check("admin") ?? check("read");
    case "record-request":
      return check("admin") ?? check("read", request.key);
    case "merge-request":
      return check("admin") ?? check("write");
  }
}

function isOfBackup({ journal, leaseMs, consumer }: JournalQuery): boolean {
  return isBackupJournal(journal) || leaseMs > WATCH_LEASE_MS || consumer === BACKUP_CONSUMER;
}

function isReportOnly({ after, leaseMs }: JournalQuery): boolean {
  return after === FROM_NOW && leaseMs === 0;
}
