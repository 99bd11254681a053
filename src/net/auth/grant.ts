/**
 * Grants: the permissions of a token, each written as one line.
 *
 *     read carts/*             get, scan and query keys in the bucket carts
 *     write carts/user:7:*     put, delete and mutate plain keys with this prefix
 *     read orders/["ada"]      read the tuple keys that start with these whole parts
 *     read *                   read in every bucket
 *     declare carts            declare the bucket or queue carts, and add indexes to it
 *     group shop               declare buckets in the group shop
 *     declare shop-*           like `group shop-*`, this covers all names with the prefix
 *     enqueue mails            add jobs to the queue mails
 *     queue mails              read, write and declare the bucket mails
 *     monitor                  read status and metrics
 *     admin                    monitor, and manage the layout, hints and repair
 *
 * Write does not imply read. A mutation, such as incrementing a counter, requires both because its
 * response reveals the stored value. There are no deny rules: anything not granted is forbidden.
 */
import { fromBinary, toBinary } from "../../core/base/utf8.ts";
import {
  type BucketSettingsChange,
  CONSUMERS_BUCKET,
  KIND_SETTINGS,
} from "../../core/model/buckets/catalogue.ts";
import { isQueue, QUEUE_INDEX } from "../../core/model/buckets/index-definition.ts";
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

export const PERMISSIONS = [
  "read",
  "write",
  "monitor",
  "admin",
  "queue",
  "enqueue",
  "declare",
  "group",
] as const;
export type Permission = (typeof PERMISSIONS)[number];

export interface Grant {
  readonly permission: Permission;
  /** The keys that the grant covers (see `isSelected`). A group is written like a bucket. */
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
const NAME_GRANT_PATTERN = /^(queue|enqueue|declare|group) ([A-Za-z0-9._-]{1,64})$/;
const NAMES_GRANT_PATTERN = /^(declare|group) ([A-Za-z0-9._-]{0,64})\*$/;
const TUPLE_GRANT_PATTERN = /^(read|write) ([A-Za-z0-9._-]{1,64})\/(\[.*\])$/s;
/** The settings that the grant `declare` can give to a new bucket or queue. */
const DECLARABLE: ReadonlySet<string> = new Set([...KIND_SETTINGS, "group", "tenantLimit"]);

/** Returns the grant, or a description of the syntax error. */
export function parseGrant(scope: string): Grant | { readonly problem: string } {
  if (scope === "monitor" || scope === "admin") return { permission: scope, prefix: "" };
  const named = NAME_GRANT_PATTERN.exec(scope);
  if (named !== null) return { permission: named[1] as Permission, prefix: `${named[2]}/` };
  const names = NAMES_GRANT_PATTERN.exec(scope);
  if (names !== null) return { permission: names[1] as Permission, prefix: names[2]! };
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
    `"declare shop-*", "group shop", "queue mails", "enqueue mails", "monitor" or "admin"`;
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
  if (permission !== "read" && permission !== "write") {
    return `${permission} ${prefix.endsWith("/") ? bucketOf(prefix) : `${prefix}*`}`;
  }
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
  return (
    granted === "queue" &&
    (permission === "read" || permission === "write" || permission === "declare")
  );
}

/** A request to change the settings of a bucket. See `withBucketSettings` for `ifEmpty`. */
export interface BucketChange {
  readonly bucket: string;
  readonly change: BucketSettingsChange;
  readonly ifEmpty?: boolean | undefined;
}

export function statesQueue({ indexes }: BucketSettingsChange): boolean {
  const index = indexes?.[QUEUE_INDEX];
  return !!index && isQueue({ indexes: { [QUEUE_INDEX]: index } });
}

/**
 * Returns the grants with which a token can make the change without `admin`, if there are any. Such
 * a change only adds: `ifEmpty` keeps it from altering a bucket or queue that exists, and an index
 * other than that of a queue can be added at any time. The check needs no layout, so an outdated
 * one cannot mislead it.
 */
export function grantsToDeclare({ bucket, change, ifEmpty }: BucketChange): Grant[] | undefined {
  const { indexes = {}, ...settings } = change;
  const isDeclaration = Object.entries(settings).every(([name, value]) => {
    if (value === undefined) return true;
    return ifEmpty === true && DECLARABLE.has(name) && value !== null && value !== false;
  });
  if (!isDeclaration || indexes === null || Object.values(indexes).includes(null)) return undefined;
  // Either of these would make the nodes refuse the writes of workers or consumers.
  if (indexes[QUEUE_INDEX]?.unique === true || bucket === CONSUMERS_BUCKET) return undefined;
  if (statesQueue(change) && ifEmpty !== true) return undefined;
  const grants: Grant[] = [{ permission: "declare", prefix: `${bucket}/` }];
  if (change.group) grants.push({ permission: "group", prefix: `${change.group}/` });
  return grants;
}
