/** The `gramme.v1.Catalogue` service, which configures, counts and drops buckets. */
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { GrammeError } from "../../client/request/gramme-error.ts";
import {
  type BucketSettings,
  type BucketSettingsChange,
  type DeclaredLevel,
  type JournalSettings,
} from "../../core/model/buckets/catalogue.ts";
import type { GatewayBackend } from "../backend/gateway-backend.ts";
import type { ReplicaCountSchema } from "./generated/gramme/v1/call_pb.ts";
import {
  type BucketSettings as SettingsMessage,
  BucketKind,
  BucketSettingsSchema,
  type Catalogue,
  ConflictRule,
  type JournalSettings as JournalMessage,
  LimitPolicy,
  QuorumKind,
} from "./generated/gramme/v1/catalogue_pb.ts";
import { prefixFrom } from "./keys.ts";
import { allowManyListeners, bucketFor, toConsistencyLevel } from "./request-options.ts";
import { GRPC_LEVELS } from "./levels.ts";
import type { Handlers } from "./unary-calls.ts";

type SettingsInit = MessageInitShape<typeof BucketSettingsSchema>;

const KINDS = { dynamo: BucketKind.DYNAMO, linearizable: BucketKind.LINEARIZABLE };
const CONFLICTS = { newest: ConflictRule.NEWEST, siblings: ConflictRule.SIBLINGS };
const QUORUMS = { strict: QuorumKind.STRICT, sloppy: QuorumKind.SLOPPY };
const POLICIES = { reject: LimitPolicy.REJECT, lru: LimitPolicy.LRU };

export function catalogue(backend: GatewayBackend): Handlers<typeof Catalogue> {
  const messageOf = (name: string, settings: BucketSettings): SettingsInit => {
    return toMessage({ kind: backend.node.layout().catalogue.kindOf(name), ...settings });
  };
  return {
    listDeclaredBuckets: () => {
      backend.assertLayoutKnown();
      const { entries } = backend.node.layout().catalogue;
      return {
        buckets: Object.fromEntries(entries.map(([name, each]) => [name, messageOf(name, each)])),
      };
    },
    getBucketSettings: (request, call) => {
      const bucket = bucketFor(backend, request, call);
      return { settings: messageOf(bucket.name, bucket.settings()) };
    },
    setBucketSettings: async (request, call) => {
      const bucket = bucketFor(backend, request, call);
      const change = toReplacement(request.settings ?? create(BucketSettingsSchema));
      return { settings: messageOf(bucket.name, await bucket.configure(change)) };
    },
    countKeys: async (request, call) => {
      const { r } = request;
      const options = {
        prefix: prefixFrom(request),
        r: r && toConsistencyLevel(r),
        signal: allowManyListeners(call).signal,
      };
      return { count: BigInt(await bucketFor(backend, request, call).count(options)) };
    },
    dropBucket: async (request, call) => {
      if (request.bucket === "") {
        throw new GrammeError("INVALID_ARGUMENT", "bucket must name the bucket to drop");
      }
      const { signal } = allowManyListeners(call);
      return { deleted: BigInt(await bucketFor(backend, request, call).drop({ signal })) };
    },
  };
}

function toMessage(settings: BucketSettings): SettingsInit {
  const { kind, conflicts, group, r, w, quorums, policy, journal } = settings;
  const { ttlMs = 0, maxBytes = 0, maxKeys = 0 } = settings;
  return {
    ...(kind !== undefined && { kind: KINDS[kind] }),
    ...(conflicts !== undefined && { conflicts: CONFLICTS[conflicts] }),
    ...(group !== undefined && { group: group || "" }),
    ...(r !== undefined && { r: toReplicaCount(r) }),
    ...(w !== undefined && { w: toReplicaCount(w) }),
    ...(quorums !== undefined && { quorums: QUORUMS[quorums] }),
    ttlMs: BigInt(ttlMs),
    maxBytes: BigInt(maxBytes),
    maxKeys: BigInt(maxKeys),
    ...(policy !== undefined && { policy: POLICIES[policy] }),
    indexes: Object.fromEntries(
      Object.entries(settings.indexes ?? {}).map(([name, { paths, unique = false }]) => {
        return [name, { paths: [...paths], unique }];
      }),
    ),
    ...(settings.database !== undefined && { database: settings.database }),
    ...(journal !== undefined && {
      journal: {
        retentionMs: BigInt(journal.retentionMs),
        maxBytes: BigInt(journal.maxBytes ?? 0),
      },
    }),
  };
}

function toReplicaCount(level: DeclaredLevel): MessageInitShape<typeof ReplicaCountSchema> {
  if (typeof level === "number") return { kind: { case: "count", value: level } };
  return { kind: { case: "level", value: GRPC_LEVELS[level] } };
}

function toReplacement(message: SettingsMessage): BucketSettingsChange {
  const { r, w, ttlMs, maxBytes, maxKeys, journal } = message;
  const kind = nameOf(KINDS, message.kind, "BucketKind") ?? undefined;
  const conflicts = nameOf(CONFLICTS, message.conflicts, "ConflictRule");
  return {
    // Clients rely on these three settings, so a message that omits one keeps it.
    kind,
    group: message.group === "" ? false : message.group,
    conflicts: conflicts ?? (kind === "linearizable" ? null : undefined),
    r: (r && toConsistencyLevel(r)) ?? null,
    w: (w && toConsistencyLevel(w)) ?? null,
    quorums: nameOf(QUORUMS, message.quorums, "QuorumKind"),
    ttlMs: Number(ttlMs) || null,
    maxBytes: Number(maxBytes) || null,
    maxKeys: Number(maxKeys) || null,
    policy: nameOf(POLICIES, message.policy, "LimitPolicy"),
    journal: journal === undefined ? null : toJournal(journal),
    database: message.database ?? null,
    indexes: Object.fromEntries(
      Object.entries(message.indexes).map(([name, { paths, unique }]) => [name, { paths, unique }]),
    ),
  };
}

function toJournal({ retentionMs, maxBytes }: JournalMessage): JournalSettings {
  return { retentionMs: Number(retentionMs), ...(maxBytes > 0n && { maxBytes: Number(maxBytes) }) };
}

/** Returns the name of an enum value, or null for 0, which means that it is unspecified. */
function nameOf<Name extends string>(
  values: Readonly<Record<Name, number>>,
  value: number,
  enumName: string,
): Name | null {
  if (value === 0) return null;
  const name = (Object.keys(values) as Name[]).find((each) => values[each] === value);
  if (name !== undefined) return name;
  throw new GrammeError("INVALID_ARGUMENT", `${value} is not a value of the ${enumName} enum`);
}
