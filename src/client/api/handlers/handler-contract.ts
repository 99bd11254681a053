/** The options of a consumer's handler, and the failures that it reports. */
import type { UserKey } from "../../request/user-key.ts";
import type { Change, Gap } from "../change.ts";
import type { ChangesOptions } from "../feed-contract.ts";

/** What the handler of `consume` receives. A gap becomes a dead letter instead. */
export type HandledChange<V, K extends UserKey = UserKey> = Exclude<Change<V, K>, Gap>;

/** Options for `consume`. */
export interface ConsumeOptions<K extends UserKey = UserKey> extends Pick<
  ChangesOptions<K>,
  "prefix" | "signal" | "snapshot" | "untilCaughtUp"
> {
  /** How often a failed change is tried again before it becomes a dead letter. The default is 5. */
  readonly retries?: number | undefined;
  /** The pause before the first retry. It doubles, up to 64 times this. The default is 500. */
  readonly backoffMs?: number | undefined;
  /**
   * Receives every failure. The default emits a process warning. If it throws, `consume` fails with
   * that error, and the change arrives again at the next start.
   */
  readonly onError?: ((failure: ConsumeFailure<K>) => unknown) | undefined;
}

/** The argument of {@link ConsumeOptions.onError}. */
export interface ConsumeFailure<K extends UserKey = UserKey> {
  /** What the handler or the store has thrown. */
  readonly error: unknown;
  /** The key of the change. A gap and an outage have none. */
  readonly key: K | undefined;
  /** A `retry` counts toward `retries`, and an `outage` of the cluster does not. */
  readonly type: "retry" | "dead-letter" | "gap" | "outage";
}
