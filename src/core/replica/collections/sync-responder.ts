/** Serves the requests with which a coordinator synchronizes a collection with this replica. */
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/keys/key.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { CollectionsEnv } from "./env.ts";
import type { LoadedCollection } from "./loaded-collection.ts";
import type { PushRequest, CollectionRequest, CollectionResponse } from "./messages.ts";
import { differingNumbers, sameDigest } from "./row-digests.ts";

export class SyncResponder {
  readonly #env: CollectionsEnv;
  readonly #use: (now: Instant, partition: number, key: Key) => LoadedCollection;

  constructor(
    env: CollectionsEnv,
    use: (now: Instant, partition: number, key: Key) => LoadedCollection,
  ) {
    this.#env = env;
    this.#use = use;
  }

  onRequest(now: Instant, from: NodeId, request: CollectionRequest): void {
    const { layout, onPeerEpoch, send } = this.#env;
    const partition = layout().partitioner.of(request.key);
    onPeerEpoch(now, from, request.epoch);
    if (!this.#canServe(partition, request)) return send(from, this.#rejection(request));
    const collection = this.#use(now, partition, request.key);
    // A push cannot wait, because its rows are views of the frame.
    if (request.kind === "collection-push") {
      return send(from, this.#merge(from, collection, request));
    }
    collection.whenDigestsLoaded(now, () => send(from, this.#read(collection, request)));
  }

  #canServe(partition: number, { epoch }: CollectionRequest): boolean {
    const { self, layout, isRefilling } = this.#env;
    const isHolder = epoch === layout().epochOf(partition) && layout().isHolder(self, partition);
    return isHolder && !isRefilling(partition);
  }

  #merge(from: NodeId, collection: LoadedCollection, request: PushRequest): CollectionResponse {
    const { id, gcEpoch, rows } = request;
    const isMerged = !this.#env.isGcEpochExpired(from, gcEpoch) && collection.merge(rows);
    return isMerged ? { kind: "collection-merged", id } : this.#rejection(request);
  }

  #read(
    collection: LoadedCollection,
    request: Exclude<CollectionRequest, PushRequest>,
  ): CollectionResponse {
    if (!this.#canServe(collection.partition, request)) return this.#rejection(request);
    const { digests } = collection;
    const { id } = request;
    const damagedBefore = digests.damaged.size;
    if (request.kind === "collection-compare") {
      const isMatch = sameDigest(digests.total, request);
      const groups = isMatch ? [] : digests.groups();
      return { kind: "collection-summary", id, isMatch, isDamaged: collection.isDamaged, groups };
    }
    const numbers = differingNumbers(digests.rowsOf(request.group), request.digests).filter(
      (number) => number >= request.from,
    );
    const rows = collection.readPage(numbers);
    // The summary has not reported this damage, so the coordinator would take the row for absent.
    if (digests.damaged.size > damagedBefore) return this.#rejection(request);
    const hasMore = rows.length < numbers.length;
    return { kind: "collection-rows", id, gcEpoch: this.#env.gcEpoch(), hasMore, rows };
  }

  #rejection({ id }: CollectionRequest): CollectionResponse {
    return { kind: "collection-rejected", id, epoch: this.#env.layout().epoch };
  }
}
