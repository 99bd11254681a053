/**
 * Tracks the contexts of tombstones that any node has garbage-collected, and the context entries
 * that any node has pruned from live rows.
 *
 * A tombstone is collected only after every node agrees with it, so a node that no longer has its
 * context has lost nothing. Checkers treat a collected context as known to every node, and the
 * values that it covers as permanently deleted.
 */
import {
  type CausalContext,
  EMPTY_CONTEXT,
  joinContexts,
} from "#src/core/model/causality/context.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { Observer } from "#src/sim/cluster/observer.ts";

export class CollectedTombstones {
  readonly #contexts: Map<Key, CausalContext> = new Map();
  readonly observer: Observer = {
    onEvent: (_node, event) => {
      if (event.kind !== "tombstone-collected" && event.kind !== "vector-pruned") return;
      const { key, context } = event;
      this.#contexts.set(key, joinContexts(this.of(key), context));
    },
  };

  of(key: Key): CausalContext {
    return this.#contexts.get(key) ?? EMPTY_CONTEXT;
  }

  /** Returns `context` joined with the collected context of the key. */
  with(key: Key, context: CausalContext): CausalContext {
    const collected = this.#contexts.get(key);
    return collected === undefined ? context : joinContexts(context, collected);
  }
}
