/**
 * Adds a timeout to a bulk or admin call or a lookup. They are rare enough for a timer and a
 * promise each.
 */
/**
 * Resolves with undefined on a timeout or a lost connection. `request` starts the call and returns
 * a function that abandons it.
 */
export function withTimeout<Response>(
  timeoutMs: number,
  request: (settle: (response: Response | undefined) => void) => () => void,
): Promise<Response | undefined> {
  return new Promise((resolve) => {
    const timer = setTimeout(() => {
      abandon();
      resolve(undefined);
    }, timeoutMs);
    const abandon = request((response) => {
      clearTimeout(timer);
      resolve(response);
    });
  });
}
