/** Opens bucket handles. The options select the kind, and so the class of the handle. */
import {
  checkCatalogue,
  type ConflictRule,
  type DeclaredLevel,
  DEFAULT_BUCKET,
  TENANT_LIMIT_MAX,
  type QuorumKind,
} from "../../../core/model/buckets/catalogue.ts";
import { checkNames, invalidOption } from "../../request/call-options.ts";
import { type Codec, withReadBack } from "../../request/codec.ts";
import { GrammeError, kindMismatch } from "../../request/gramme-error.ts";
import { json, JSON_OR_TEXT } from "../../request/json-codec.ts";
import type { Resolver } from "../../request/resolver.ts";
import { toFullKey, type UserKey } from "../../request/user-key.ts";
import { BucketAccess } from "./bucket-access.ts";
import { Declaration, type Declarations, type StatedSettings } from "./declaration.ts";
import { DynamoBucket, MergingBucket } from "./dynamo-bucket.ts";
import { LinearizableBucket } from "./linearizable-bucket.ts";
import { CONSUMER_QUEUE_PREFIX } from "../handlers/handler-contract.ts";
import { Queue } from "../queues/queue.ts";
import type { QueueOptions } from "../queues/queue-contract.ts";
import type { StoreScope } from "../store-scope.ts";

/** The settings that both {@link DynamoOptions} and {@link MergeOptions} can declare. */
export interface QuorumOptions {
  /** The read quorum of calls that specify none. */
  readonly r?: DeclaredLevel | undefined;
  /** The write quorum of calls that specify none. */
  readonly w?: DeclaredLevel | undefined;
  /** Whether fallback nodes count toward `r` and `w`. They do by default, which is `sloppy`. */
  readonly quorums?: QuorumKind | undefined;
}

/** Opens a {@link DynamoBucket}. At least one option is required. */
export type DynamoOptions = QuorumOptions & {
  /**
   * What a put without a context does. With `newest`, the default, it replaces the earlier values.
   * With `siblings`, they remain until a put with their context replaces them.
   */
  readonly conflicts?: ConflictRule | undefined;
  readonly merge?: undefined;
} & (
    | { readonly conflicts: ConflictRule }
    | { readonly r: DeclaredLevel }
    | { readonly w: DeclaredLevel }
    | { readonly quorums: QuorumKind }
  );

/** Opens a {@link MergingBucket}, whose conflict rule is `siblings`. */
export interface MergeOptions<V> extends QuorumOptions {
  /** Combines the siblings of a key when it is read. */
  readonly merge: Resolver<V>;
  readonly conflicts?: "siblings" | undefined;
}

/** The method `bucket` of a store and of a group. */
export interface OpenBucket {
  /** Opens the bucket `default`, which is always a Dynamo bucket. */
  <V = unknown, K extends UserKey = UserKey, Input = V>(
    name: "default",
    codec?: Codec<V, Input>,
    // The condition always holds. TypeScript infers the `V` of `json()` only for this signature,
    // and needs the second branch to take it from `const users: LinearizableBucket<User> = …`.
  ): [K] extends [UserKey] ? DynamoBucket<V, K, Input> : LinearizableBucket<V, K, Input>;
  /** Opens a linearizable bucket. */
  <V = unknown, K extends UserKey = UserKey, Input = V>(
    name: string,
    codec?: Codec<V, Input>,
  ): LinearizableBucket<V, K, Input>;
  /** Opens a Dynamo bucket that merges its siblings. */
  <V = unknown, K extends UserKey = UserKey, Input = V>(
    name: string,
    codec: Codec<V, Input> | undefined,
    options: MergeOptions<V>,
  ): MergingBucket<V, K, Input>;
  /** Opens a Dynamo bucket. */
  <V = unknown, K extends UserKey = UserKey, Input = V>(
    name: string,
    codec: Codec<V, Input> | undefined,
    options: DynamoOptions,
  ): DynamoBucket<V, K, Input>;
}

/** The method `queue` of a store and of a group. */
export type OpenQueue = <V = unknown, K extends UserKey = UserKey, Input = V>(
  name: string,
  codec?: Codec<V, Input>,
  options?: QueueOptions,
) => Queue<V, K, Input>;

/** Buckets that share one partition. Get one from {@link Buckets.group}. */
export interface BucketGroup {
  /** The name of the group. */
  readonly name: string;
  /** Like {@link Buckets.bucket}. The first call of the handle puts the bucket into the group. */
  readonly bucket: OpenBucket;
  /** Like {@link Buckets.queue}. The first call of the handle puts the queue into the group. */
  readonly queue: OpenQueue;
}

type AnyBucketOptions = QuorumOptions &
  Partial<Pick<MergeOptions<unknown>, "merge">> & {
    readonly conflicts?: ConflictRule | undefined;
  };

const OPTIONS: ReadonlySet<string> = new Set<keyof AnyBucketOptions>([
  "conflicts",
  "merge",
  "r",
  "w",
  "quorums",
]);
/** Beyond this number of buckets, the resolvers of the oldest ones are no longer compared. */
const RESOLVERS_MAX = 10_000;

/** Opens the buckets of one store. */
export class BucketOpener {
  readonly #scope: StoreScope;
  readonly #declarations: Declarations;
  /** The name of each bucket's resolver. The nodes know nothing of resolvers. */
  readonly #resolvers: Map<string, string> = new Map();

  constructor(scope: StoreScope, declarations: Declarations) {
    this.#scope = scope;
    this.#declarations = declarations;
  }

  in(group: string | undefined): Omit<BucketGroup, "name"> {
    const bucket = (
      name: string,
      codec?: Codec<unknown>,
      options: AnyBucketOptions = {},
    ): object => {
      const access = this.#open(group, name, codec, options);
      if (access.kind === "linearizable") return new LinearizableBucket(access);
      return access.merge === undefined ? new DynamoBucket(access) : new MergingBucket(access);
    };
    const queue = (name: string, codec?: Codec<unknown>, options: QueueOptions = {}): object => {
      const access = this.#open(group, name, codec, {});
      if (access.kind === "dynamo") throw kindMismatch(name, "a queue");
      if (name.startsWith(CONSUMER_QUEUE_PREFIX)) {
        const remedy = "Choose another name, or call consumerQueue on the consumed bucket";
        throw invalid(`only the queue of a consumer can have a name like ${name}`, remedy);
      }
      return new Queue(access, statedLimitOf(options));
    };
    return { bucket: bucket as OpenBucket, queue: queue as OpenQueue };
  }

  #open(
    group: string | undefined,
    name: string,
    codec: Codec<unknown> = name === DEFAULT_BUCKET ? JSON_OR_TEXT : json(),
    options: AnyBucketOptions,
  ): BucketAccess<unknown> {
    if (typeof name !== "string") throw invalidOption("the name of a bucket", "a string", name);
    toFullKey(name, "any");
    if (typeof codec?.encode !== "function" || typeof codec.decode !== "function") {
      throw invalid(
        "the second argument of bucket is not a codec",
        "Pass json(), text or bytes before the options",
      );
    }
    const stated = statedSettings(name, group, options);
    const { merge } = options;
    if (merge !== undefined) this.#registerResolver(name, merge.name);
    return new BucketAccess({
      scope: this.#scope,
      name,
      codec: withReadBack(codec),
      merge,
      declaration: new Declaration(this.#declarations, name, stated),
    });
  }

  #registerResolver(bucket: string, name: string): void {
    const resolvers = this.#resolvers;
    const known = resolvers.get(bucket);
    if (known === name) return;
    if (known !== undefined) {
      const problem = `bucket ${bucket} is already open with resolver ${known}, and not ${name}`;
      throw invalid(problem, "Use the same resolver wherever you open this bucket");
    }
    if (resolvers.size >= RESOLVERS_MAX) resolvers.delete(resolvers.keys().next().value!);
    resolvers.set(bucket, name);
  }
}

/** Also validates the options, for JavaScript callers. */
function statedSettings(
  name: string,
  group: string | undefined,
  options: AnyBucketOptions,
): StatedSettings {
  checkNames("a bucket", options, OPTIONS);
  const { merge, conflicts = merge && "siblings", r, w, quorums } = options;
  if (merge !== undefined && typeof merge?.resolve !== "function") {
    throw invalid("merge is not a resolver", "Pass { merge: resolver(name, (siblings) => value) }");
  }
  if (merge !== undefined && conflicts !== "siblings") {
    throw invalidOption("conflicts", "siblings or omitted, together with merge", conflicts);
  }
  const isDynamo = name === DEFAULT_BUCKET || (conflicts ?? r ?? w ?? quorums) !== undefined;
  if (!isDynamo && group === undefined) return { kind: "linearizable" };
  const all = { kind: isDynamo ? "dynamo" : "linearizable", conflicts, r, w, quorums, group };
  const entries = Object.entries(all).filter(([, value]) => value !== undefined);
  const stated = Object.fromEntries(entries) as unknown as StatedSettings;
  const problem = checkCatalogue([[name, stated]]);
  if (problem !== undefined) throw invalid(problem, "");
  return stated;
}

function invalid(problem: string, remedy: string): GrammeError {
  return new GrammeError("INVALID_ARGUMENT", problem, { remedy });
}

/** Returns Infinity if the options state that the queue has no tenant limit. */
function statedLimitOf(options: QueueOptions): number | undefined {
  checkNames("a queue", options, new Set(["ordered", "tenantLimit"]));
  const { ordered, tenantLimit: limit } = options;
  if (ordered === undefined) {
    if (
      limit === undefined ||
      (Number.isInteger(limit) && limit >= 1 && limit <= TENANT_LIMIT_MAX)
    ) {
      return limit;
    }
    throw invalidOption("tenantLimit", `an integer from 1 to ${TENANT_LIMIT_MAX}`, limit);
  }
  if (typeof ordered !== "boolean") throw invalidOption("ordered", "true or false", ordered);
  if (limit !== undefined) throw invalidOption("tenantLimit", "used without ordered", limit);
  return ordered ? 1 : Infinity;
}
