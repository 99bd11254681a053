/**
 * Grants: the permissions of a token, each written as one line.
 *
 *     read carts/*             get, scan and query keys in the bucket carts
 *     write carts/user:7*      put, delete and mutate keys with this prefix
 *     read *                   read in every bucket
 *     monitor                  read status and metrics
 *     admin                    monitor, and manage the layout, hints and repair
 *
 * A prefix applies to the first part of a tuple key.
 *
 * Write does not imply read. A mutation, such as incrementing a counter, requires both because its
 * response reveals the stored value. There are no deny rules: anything not granted is forbidden.
 */
import { fromBinary, toBinary } from "../../core/base/utf8.ts";
import type { OperationKind } from "../../core/protocol/requests.ts";

export const PERMISSIONS = ["read", "write", "monitor", "admin"] as const;
export type Permission = (typeof PERMISSIONS)[number];

export interface Grant {
  readonly permission: Permission;
  /** The key prefix, "bucket/…", as a binary string like keys. Empty matches all keys. */
  readonly prefix: string;
}

const REQUIRED_PERMISSIONS: Readonly<Record<OperationKind, readonly Permission[]>> = {
  get: ["read"],
  query: ["read"],
  range: ["read"],
  put: ["write"],
  delete: ["write"],
  batch: ["write"],
  mutate: ["read", "write"],
  // Its program carries the grants of the token, which apply to each step.
  transaction: [],
};
const GRANT_PATTERN = /^(read|write) (?:\*|([A-Za-z0-9._-]{1,64}\/[^*]*)\*)$/;

/** Returns the grant, or a description of the syntax error. */
export function parseGrant(scope: string): Grant | { readonly problem: string } {
  if (scope === "monitor" || scope === "admin") return { permission: scope, prefix: "" };
  const match = GRANT_PATTERN.exec(scope);
  if (match !== null) {
    return { permission: match[1] as Permission, prefix: toBinary(match[2] ?? "") };
  }
  const known = '"read *", "write carts/user:7*", "monitor" or "admin"';
  return { problem: `a grant must look like ${known}, got ${JSON.stringify(scope)}` };
}

export function formatGrant({ permission, prefix }: Grant): string {
  const hasKeys = permission === "read" || permission === "write";
  return hasKeys ? `${permission} ${fromBinary(prefix)}*` : permission;
}

/** Returns the permissions that an operation requires. The token must have all of them. */
export function requiredPermissions(operation: OperationKind): readonly Permission[] {
  return REQUIRED_PERMISSIONS[operation];
}

/** Returns whether a grant covers `prefix`, which is a full key or a key prefix. */
export function allows(grants: readonly Grant[], permission: Permission, prefix: string): boolean {
  if (permission === "monitor" && allows(grants, "admin", prefix)) return true;
  return grants.some((grant) => grant.permission === permission && prefix.startsWith(grant.prefix));
}
