/**
 * A question to one node, with a time limit: of the operator's tools and of backups, which ask
 * seldom enough for a timer and a promise each.
 */
/**
 * Undefined when the connection ends, or the time is over, first. `question` answers how to give it
 * up.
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
