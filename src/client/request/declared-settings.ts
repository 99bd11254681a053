/**
 * Reads a bucket's settings from the layout that a backend already has. Nodes send their clients a
 * new layout whenever the settings change, so no request is needed.
 */
import { type BucketSettings, Catalogue } from "../../core/model/buckets/catalogue.ts";
import type { Partitioner } from "../../core/model/ring/slot.ts";
import type { RequestBackend } from "./backend.ts";

/** Returns undefined if the bucket has no settings, or if the backend has no layout. */
export function declaredSettings(
  backend: Pick<RequestBackend, "layout">,
  bucket: string,
): BucketSettings | undefined {
  return backend.layout?.()?.catalogue.get(bucket);
}

export function catalogueOf(backend: Pick<RequestBackend, "layout" | "catalogue">): Catalogue {
  return backend.layout?.()?.catalogue ?? backend.catalogue ?? Catalogue.EMPTY;
}

/** Returns what divides keys into scopes, or undefined if the backend does not know that yet. */
export function partitionerOf(backend: RequestBackend): Partitioner | undefined {
  return backend.layout?.()?.partitioner ?? backend.placements?.partitioner;
}
