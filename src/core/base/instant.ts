/** The core's type for monotonic time. */

/** Monotonic milliseconds since an origin that the host chooses. */
export type Instant = number;
