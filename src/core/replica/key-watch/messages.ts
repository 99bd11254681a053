/** The messages of key watches. Each of them may be lost or repeated. See `key-watches.ts`. */
import type { Key } from "../../model/keys/key.ts";

interface KeyVersion<Kind> {
  readonly kind: Kind;
  readonly key: Key;
  readonly version: number;
}

/** A request names the version that the watcher has seen, or 0. A response names a newer one. */
export type KeyWatchMessage = KeyVersion<"key-watch-request"> | KeyVersion<"key-watch-response">;

export interface KeyWatchEnvelope {
  readonly kind: "key-watch";
  readonly payload: KeyWatchMessage;
}
