/** The queues of a cluster, for the CLI and the gateways, which know no codec and no group. */
import { isQueue } from "../../../core/model/buckets/index-definition.ts";
import { bytes } from "../../request/codec.ts";
import { BucketAccess } from "../buckets/bucket-access.ts";
import type { StoreScope } from "../store-scope.ts";

/** Returns the bucket of each queue in the catalogue, sorted by name. Its values are bytes. */
export function existingQueues(scope: StoreScope): readonly BucketAccess<unknown>[] {
  const { entries } = scope.journals!.rows.layout().catalogue;
  return entries
    .filter(([, settings]) => isQueue(settings))
    .map(([name]) => new BucketAccess<unknown>({ scope, name, codec: bytes }));
}
