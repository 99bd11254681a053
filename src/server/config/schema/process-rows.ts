/** What the process around a node tells, and how it ends. Flags of `gramme start` alone. */
import { LOG_LEVELS } from "../log-level.ts";
import { duration, type SettingKind, oneOf } from "./kind.ts";
import { DURATION, parseQuantity } from "./quantity.ts";
import type { Setting } from "./setting.ts";

const MILLISECONDS = duration({ min: 0, max: 600_000 });
/** Its flag may say "5s". */
export const WHILE: SettingKind = {
  ...MILLISECONDS,
  ofWord: (word) => parseQuantity(word, DURATION) ?? MILLISECONDS.ofWord(word),
};
export const SLOW_MS = 500;
/** Kubernetes kills after 30 s. */
export const SHUTDOWN_TIMEOUT_MS = 25_000;

export const PROCESS_SETTINGS: readonly Setting[] = [
  {
    name: "log.level",
    about: "write lines of JSON to stderr, from this level on",
    kind: oneOf(LOG_LEVELS),
    flag: "--log <level>",
    variable: "GRAMME_LOG",
    usually: "remarks for people",
  },
  {
    name: "log.slowMs",
    about: "requests that take so long are warnings in that log",
    kind: WHILE,
    flag: "--log-slow <time>",
    variable: "GRAMME_LOG_SLOW",
    usual: SLOW_MS,
  },
  {
    name: "shutdownTimeoutMs",
    about: "when told to stop, end after so long, whatever is left undone",
    kind: WHILE,
    flag: "--shutdown-timeout <time>",
    variable: "GRAMME_SHUTDOWN_TIMEOUT",
    usual: SHUTDOWN_TIMEOUT_MS,
  },
];
