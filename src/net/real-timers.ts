/**
 * The timers and the monotonic clock as they are when the package is imported. The build makes all
 * code of the package use them in place of the globals (`scripts/bundle.ts`). A store therefore
 * keeps running while a test has replaced the globals with fake timers.
 */
export const setTimeout: typeof globalThis.setTimeout = globalThis.setTimeout;
export const clearTimeout: typeof globalThis.clearTimeout = globalThis.clearTimeout;
export const setInterval: typeof globalThis.setInterval = globalThis.setInterval;
export const clearInterval: typeof globalThis.clearInterval = globalThis.clearInterval;
export const setImmediate: typeof globalThis.setImmediate = globalThis.setImmediate;
export const clearImmediate: typeof globalThis.clearImmediate = globalThis.clearImmediate;
export const performance: typeof globalThis.performance = globalThis.performance;
