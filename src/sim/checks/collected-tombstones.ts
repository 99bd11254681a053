/**
 * What was known of a key when its tombstone was removed somewhere. It is removed once nobody knows
 * anything else, so who no longer knows of it has forgotten nothing: rules that demand knowledge
 * count it as known to everybody, and what it calls gone is gone for ever.
 */
import {
  type CausalContext,
  EMPTY_CONTEXT,
  joinContexts,
} from "../../core/model/causality/context.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { Observer } from "../cluster/observer.ts";

export class CollectedTombstones {
  readonly #contexts: Map<Key, CausalContext> = new Map();
  readonly observer: Observer = {
    onEvent: (_node, event) => {
      if (event.kind !== "tombstone-collected") return;
      const { key, context } = event;
      this.#contexts.set(key, joinContexts(this.of(key), context));
    },
  };

  of(key: Key): CausalContext {
    return this.#contexts.get(key) ?? EMPTY_CONTEXT;
  }

  /** What somebody who knows this much of the key knows, or need not know any more. */
  with(key: Key, context: CausalContext): CausalContext {
    const collected = this.#contexts.get(key);
    return collected === undefined ? context : joinContexts(context, collected);
  }
}
