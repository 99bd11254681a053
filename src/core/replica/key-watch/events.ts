/** The event of key watches. */
import type { Key } from "../../model/keys/key.ts";

/** A key that this node watches may have changed, so its blocked clients must try again. */
export interface WatchedKeyChanged {
  readonly kind: "watched-key-changed";
  readonly key: Key;
  /** Whether this is the wake-up that a `recheck` has asked for. */
  readonly isRecheck: boolean;
}
