/** Moved declarations. */

/** Monotonic milliseconds. Where zero lies is the host's business. */
export type Instant = number;
