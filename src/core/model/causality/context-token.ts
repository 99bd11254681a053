/** What can be known about a sealed context (`sealed-context.ts`) without the cluster's secret. */
export const MAC_BYTES = 8;

/** Returns true if the token holds the empty context. It does not verify the MAC. */
export function isEmptySealedContext(token: Uint8Array): boolean {
  return token.length === MAC_BYTES + 2 && token[MAC_BYTES + 1] === 0;
}
