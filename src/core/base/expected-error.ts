/**
 * An error that becomes the reply to a client. It has no stack trace, because nobody would see it,
 * and capturing it would cost several times as much as the rest of the failed request.
 */
export class ExpectedError extends Error {
  constructor(message: string) {
    // Only V8 has this property.
    const engine = Error as { stackTraceLimit?: number | undefined };
    const { stackTraceLimit } = engine;
    engine.stackTraceLimit = 0;
    super(message);
    engine.stackTraceLimit = stackTraceLimit;
  }
}
