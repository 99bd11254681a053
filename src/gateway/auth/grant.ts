/**
 * What somebody may do, in one line each:
 *
 *     read carts/*             get, scan and look in the bucket carts
 *     write carts/user:7*      put, delete and change keys there that begin so
 *     read *                   everywhere
 *     admin                    members, layout, hints, repair, backups
 *
 * To write is not to read: who may do both has both. To change a part of a value, as to count,
 * takes both, since the answer tells what was there. Nothing is forbidden by name, since what is
 * not allowed is not allowed.
 */
import { fromBinary, toBinary } from "../../core/base/utf8.ts";
import type { OperationKind } from "../../core/protocol/requests.ts";

export const PERMISSIONS = ["read", "write", "admin"] as const;
export type Permission = (typeof PERMISSIONS)[number];

export interface Grant {
  readonly permission: Permission;
  /** How the keys begin, "bucket/…", as a binary string like them; empty for all. */
  readonly prefix: string;
}

const REQUIRED_PERMISSIONS: Readonly<Record<OperationKind, readonly Permission[]>> = {
  get: ["read"],
  query: ["read"],
  put: ["write"],
  delete: ["write"],
  mutate: ["read", "write"],
};
const GRANT_PATTERN = /^(read|write) (?:\*|([A-Za-z0-9._-]{1,64}\/[^*]*)\*)$/;

/** Or the sentence that says what is wrong with it. */
export function parseGrant(scope: string): Grant | { readonly problem: string } {
  if (scope === "admin") return { permission: "admin", prefix: "" };
  const match = GRANT_PATTERN.exec(scope);
  if (match !== null) {
    return { permission: match[1] as Permission, prefix: toBinary(match[2] ?? "") };
  }
  const known = '"read *", "write carts/user:7*" or "admin"';
  return { problem: `a grant is written as ${known}, got ${JSON.stringify(scope)}` };
}

export function formatGrant({ permission, prefix }: Grant): string {
  return permission === "admin" ? permission : `${permission} ${fromBinary(prefix)}*`;
}

/** What somebody does who asks for it: all of these he must be allowed. */
export function requiredPermissions(operation: OperationKind): readonly Permission[] {
  return REQUIRED_PERMISSIONS[operation];
}

/** `under`: a key, or how all keys begin that are meant. */
export function allows(grants: readonly Grant[], permission: Permission, prefix: string): boolean {
  return grants.some((grant) => grant.permission === permission && prefix.startsWith(grant.prefix));
}
