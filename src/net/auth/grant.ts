/**
 * Grants: the permissions of a token, each written as one line.
 *
 *     read carts/*             get, scan and query keys in the bucket carts
 *     write carts/user:7:*     put, delete and mutate plain keys with this prefix
 *     read orders/["ada"]      read the tuple keys that start with these whole parts
 *     read *                   read in every bucket
 *     queue mails              read and write the bucket mails, and declare it as a queue
 *     monitor                  read status and metrics
 *     admin                    monitor, and manage the layout, hints and repair
 *
 * Write does not imply read. A mutation, such as incrementing a counter, requires both because its
 * response reveals the stored value. There are no deny rules: anything not granted is forbidden.
 */
import { fromBinary, toBinary } from "../../core/base/utf8.ts";
import {
  type BucketSettingsChange,
  type MoveFailure,
  CONSUMERS_BUCKET,
} from "../../core/model/buckets/catalogue.ts";
import { QUEUE_INDEXES } from "../../core/model/buckets/index-definition.ts";
import { bucketOf, type Key, kindOf } from "../../core/model/keys/key.ts";
import {
  checkTuple,
  isSelected,
  type Tuple,
  tupleKeyOf,
  tupleOf,
} from "../../core/model/keys/tuple.ts";
import type { OperationKind } from "../../core/protocol/requests.ts";
import { partFromJson, partToJson } from "./tuple-part-json.ts";

export const PERMISSIONS = ["read", "write", "monitor", "admin", "queue"] as const;
export type Permission = (typeof PERMISSIONS)[number];

export interface Grant {
  readonly permission: Permission;
  /** The keys that the grant covers. See `isSelected`. */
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
  // Its program carries the grants of the token, which apply to each command.
  transaction: [],
};
const GRANT_PATTERN = /^(read|write) (?:\*|([A-Za-z0-9._-]{1,64}\/[^*]*)\*)$/;
const QUEUE_GRANT_PATTERN = /^queue ([A-Za-z0-9._-]{1,64})$/;
const TUPLE_GRANT_PATTERN = /^(read|write) ([A-Za-z0-9._-]{1,64})\/(\[.*\])$/s;

/** Returns the grant, or a description of the syntax error. */
export function parseGrant(scope: string): Grant | { readonly problem: string } {
  if (scope === "monitor" || scope === "admin") return { permission: scope, prefix: "" };
  const queue = QUEUE_GRANT_PATTERN.exec(scope)?.[1];
  if (queue !== undefined) return { permission: "queue", prefix: `${queue}/` };
  const match = GRANT_PATTERN.exec(scope);
  if (match !== null) {
    const [, permission, prefix = ""] = match;
    if (prefix.startsWith(`${CONSUMERS_BUCKET}/`) && !prefix.endsWith("/")) {
      const problem = `the grant "${scope}" would also cover consumers with longer names`;
      return { problem: `${problem}; use "${permission} ${prefix}/*"` };
    }
    return { permission: permission as Permission, prefix: toBinary(prefix) };
  }
  const [, permission, bucket = "", parts = ""] = TUPLE_GRANT_PATTERN.exec(scope) ?? [];
  const tuple = parseParts(parts);
  if (checkTuple(bucket, tuple) === undefined) {
    return { permission: permission as Permission, prefix: tupleKeyOf(bucket, tuple as Tuple) };
  }
  const known =
    `"read *", "write carts/user:7:*", 'read orders/["ada"]', ` +
    `"queue mails", "monitor" or "admin"`;
  return { problem: `a grant must look like ${known}, got ${JSON.stringify(scope)}` };
}

/** `text` starts with a bracket. Invalid JSON has no parts. */
function parseParts(text: string): readonly unknown[] {
  try {
    return (JSON.parse(text) as unknown[]).map(partFromJson);
  } catch {
    return [];
  }
}

export function formatGrant({ permission, prefix }: Grant): string {
  if (permission === "monitor" || permission === "admin") return permission;
  if (permission === "queue") return `queue ${bucketOf(prefix)}`;
  if (kindOf(prefix) !== "tuple") return `${permission} ${fromBinary(prefix)}*`;
  const parts = JSON.stringify(tupleOf(prefix as Key).map(partToJson));
  return `${permission} ${bucketOf(prefix)}/${parts}`;
}

/** Returns the permissions that an operation requires. The token must have all of them. */
export function requiredPermissions(operation: OperationKind): readonly Permission[] {
  return REQUIRED_PERMISSIONS[operation];
}

/** Returns whether a grant covers `prefix`, which is a full key or a key prefix. */
export function allows(grants: readonly Grant[], permission: Permission, prefix: string): boolean {
  if (permission === "monitor" && allows(grants, "admin", prefix)) return true;
  return grants.some((grant) => includes(grant, permission) && isSelected(prefix, grant.prefix));
}

/** Whether a grant has the permission for its own prefix. */
export function includes({ permission: granted }: Grant, permission: Permission): boolean {
  if (granted === permission) return true;
  return granted === "queue" && (permission === "read" || permission === "write");
}

/** A request to change the settings of a bucket. See `withBucketSettings` for `ifEmpty`. */
export interface BucketChange {
  readonly bucket: string;
  readonly change: BucketSettingsChange;
  readonly ifEmpty?: boolean | undefined;
}

/**
 * Whether the grant `queue` covers the change. Only `ifEmpty` keeps it from moving any keys. Each
 * change costs the cluster a new layout, so the grant cannot undo one. Nor can it repeat a move
 * whose `failure` its own writes may have caused.
 */
export function isQueueChange({ change, ifEmpty }: BucketChange, failure?: MoveFailure): boolean {
  const isOnly = (allowed: BucketSettingsChange): boolean =>
    JSON.stringify(change) === JSON.stringify(allowed);
  if (typeof change.group !== "string")
    return isOnly({ indexes: QUEUE_INDEXES, tenantLimit: change.tenantLimit });
  if (failure?.reason === "has-keys" || failure?.reason === "slow") return false;
  return ifEmpty === true && isOnly({ group: change.group });
}
