/** Builds the entries of ranges, scans and feeds, whose values may be unreadable. */

/**
 * Adds the fields that `decode` returns. One value that the codec rejects must not hide its key or
 * the entries after it, so only reading its `value` throws.
 */
export function withValue<Target extends object, Fields extends { readonly value: unknown }>(
  target: Target,
  decode: () => Fields,
): Target & Fields {
  try {
    return Object.assign(target, decode());
  } catch (error) {
    const get = (): never => {
      throw error;
    };
    return Object.defineProperty(target, "value", { get, enumerable: true }) as Target & Fields;
  }
}
