/** What can be known about a sealed context (`sealed-context.ts`) without the cluster's secret. */
export const MAC_BYTES = 8;

/**
 * A linearizable bucket refuses every write with a context, so a real one is not worth its cost
 * there. An empty one would silently turn such a write into an overwrite.
 */
export const UNUSABLE_CONTEXT: Uint8Array = Uint8Array.of(0);

/** Returns true if the token holds the empty context. It does not verify the MAC. */
export function isEmptySealedContext(token: Uint8Array): boolean {
  return token.length === MAC_BYTES + 2 && token[MAC_BYTES + 1] === 0;
}
