/** The `gramme.v1.Catalogue` service, which configures, counts and drops buckets. */
import type { MessageInitShape } from "@bufbuild/protobuf";
import type { ServiceImpl } from "@connectrpc/connect";
import { BUCKET_DEFAULT } from "../../client/api/buckets.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import {
  type BucketSettings,
  type BucketSettingsChange,
  type DeclaredLevel,
  type JournalSettings,
  removalOf,
} from "../../core/model/ring/catalogue.ts";
import type { GatewayBackend } from "../backend/gateway-backend.ts";
import { guardOf } from "./call-auth.ts";
import { Mode, type ReplicaCountSchema } from "./generated/gramme/v1/call_pb.ts";
import {
  type BucketSettings as SettingsMessage,
  type BucketSettingsSchema,
  type Catalogue,
  type JournalSettings as JournalMessage,
  LimitPolicy,
  QuorumKind,
} from "./generated/gramme/v1/catalogue_pb.ts";
import { prefixFrom } from "./keys.ts";
import { allowManyListeners, bucketFor, toConsistencyLevel, toMode } from "./request-options.ts";
import { GRPC_LEVELS } from "./levels.ts";

const MODES = {
  overwrite: Mode.OVERWRITE,
  siblings: Mode.SIBLINGS,
  lww: Mode.LWW,
  linearizable: Mode.LINEARIZABLE,
};
const QUORUMS = { strict: QuorumKind.STRICT, sloppy: QuorumKind.SLOPPY };
const POLICIES = { reject: LimitPolicy.REJECT, lru: LimitPolicy.LRU };

export function catalogue(backend: GatewayBackend): ServiceImpl<typeof Catalogue> {
  return {
    listDeclaredBuckets: () => {
      backend.assertLayoutKnown();
      const { entries } = backend.node.layout().catalogue;
      return {
        buckets: Object.fromEntries(entries.map(([name, each]) => [name, toMessage(each)])),
      };
    },
    getBucketSettings: (request, call) => {
      return { settings: toMessage(bucketFor(backend, request, call).settings()) };
    },
    setBucketSettings: async (request, call) => {
      const { settings } = request;
      const bucket = bucketFor(backend, request, call);
      const removal = { ...removalOf(bucket.name, bucket.settings()), indexes: {} };
      const change = { ...removal, ...(settings && toReplacement(settings)) };
      return { settings: toMessage(await bucket.configure(change)) };
    },
    countKeys: async (request, call) => {
      const { bucket, r } = request;
      const options = {
        prefix: prefixFrom(request),
        r: r && toConsistencyLevel(r),
        signal: allowManyListeners(call).signal,
      };
      const from = backend.bucket(bucket || BUCKET_DEFAULT, toMode(request), guardOf(call));
      return { count: BigInt(await from.count(options)) };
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

function toMessage(settings: BucketSettings): MessageInitShape<typeof BucketSettingsSchema> {
  const { mode, group, r, w, ttlMs = 0, maxBytes = 0, maxKeys = 0, policy, journal } = settings;
  return {
    mode: mode === undefined ? Mode.UNSPECIFIED : MODES[mode],
    ...(group !== undefined && { group: group || "" }),
    ...(r !== undefined && { r: toReplicaCount(r) }),
    ...(w !== undefined && { w: toReplicaCount(w) }),
    quorums: settings.quorums === undefined ? QuorumKind.UNSPECIFIED : QUORUMS[settings.quorums],
    ttlMs: BigInt(ttlMs),
    maxBytes: BigInt(maxBytes),
    maxKeys: BigInt(maxKeys),
    policy: policy === undefined ? LimitPolicy.UNSPECIFIED : POLICIES[policy],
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
  return {
    mode: toMode(message) ?? null,
    ...(message.group !== undefined && { group: message.group || false }),
    r: (r && toConsistencyLevel(r)) ?? null,
    w: (w && toConsistencyLevel(w)) ?? null,
    quorums: toQuorums(message.quorums) ?? null,
    ttlMs: Number(ttlMs) || null,
    maxBytes: Number(maxBytes) || null,
    maxKeys: Number(maxKeys) || null,
    policy: toPolicy(message.policy) ?? null,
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

function toQuorums(kind: QuorumKind): BucketSettings["quorums"] {
  if (kind === QuorumKind.UNSPECIFIED) return undefined;
  if (kind === QuorumKind.STRICT) return "strict";
  if (kind === QuorumKind.SLOPPY) return "sloppy";
  throw new GrammeError("INVALID_ARGUMENT", `${kind} is not a value of the QuorumKind enum`);
}

function toPolicy(policy: LimitPolicy): BucketSettings["policy"] {
  if (policy === LimitPolicy.UNSPECIFIED) return undefined;
  if (policy === LimitPolicy.REJECT) return "reject";
  if (policy === LimitPolicy.LRU) return "lru";
  throw new GrammeError("INVALID_ARGUMENT", `${policy} is not a value of the LimitPolicy enum`);
}
