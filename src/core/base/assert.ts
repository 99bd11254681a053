/**
 * Assertions, which separate bugs from expected failures.
 *
 * A failed assertion means that the program is wrong, so the node stops and reports the reason.
 * Assertions stay enabled in production, because a node that continues in an unknown state is worse
 * than one that is down. Any condition that a peer, client or disk can cause must be handled as an
 * outcome and never asserted.
 */
export class AssertionFailure extends Error {
  override readonly name = "AssertionFailure";
}

/**
 * Throws an `AssertionFailure` if the condition is false. `values` replace the `{}` placeholders in
 * the message. A template literal would be built on every call, and formatting numbers costs more
 * than most checks.
 */
export function assert(
  condition: boolean,
  message: string,
  ...values: readonly unknown[]
): asserts condition {
  if (!condition) throw createFailure(message, ...values);
}

function createFailure(message: string, ...values: unknown[]): AssertionFailure {
  const formatted = message.replaceAll("{}", (placeholder) =>
    values.length > 0 ? String(values.shift()) : placeholder,
  );
  return new AssertionFailure(formatted);
}

/**
 * Ends an exhaustive switch. The compiler proves that it is unreachable, and it throws if it is
 * reached anyway.
 */
export function unreachable(value: never): never {
  throw new AssertionFailure(`unreachable case: ${String(value)}`);
}
