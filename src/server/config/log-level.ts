/** The log levels that a node can be configured with. */

export const LOG_LEVELS = ["error", "warn", "info", "debug"] as const;
export type LogLevel = (typeof LOG_LEVELS)[number];

/** The default of `log.slowMs`, which also applies to an embedded node. */
export const SLOW_MS_DEFAULT = 500;
