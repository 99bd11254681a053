/** `config.…`: what a node promises to clients, and what it spends on that. */
import { CONFIG_BOUNDS, DEFAULT_CONFIG, type NodeConfig } from "../../../core/protocol/config.ts";
import { LEVEL } from "./kind.ts";
import { defineSection, type SettingInfo } from "./section.ts";
import type { Setting } from "./setting.ts";

const LEVELS = { kind: LEVEL, isAlike: true };

const DEFINITIONS: { readonly [Field in keyof NodeConfig]: SettingInfo } = {
  r: {
    ...LEVELS,
    about: "owners that answer a read",
    flag: "--r <level>",
    variable: "GRAMME_R",
  },
  w: {
    ...LEVELS,
    about: "owners that hold a write",
    flag: "--w <level>",
    variable: "GRAMME_W",
  },
  pr: { ...LEVELS, about: "of those that answer a read, owners proper and no stand-ins" },
  pw: { ...LEVELS, about: "of those that hold a write, owners proper and no stand-ins" },
  requestTimeoutMs: { about: "time for a request that brings no time-out of its own" },
  requestTimeoutMsMax: { about: "the longest time-out that a request may ask for" },
  speculativeReadDelayMs: {
    about: "how long owners may be silent before a read asks the others too",
  },
  hedgeRatio: { about: "the share of reads that may ask one more owner even sooner" },
  fallbackDelayMs: {
    about: "how long owners may be silent before another node stands in for a write",
  },
  inFlightMax: { about: "requests that a node has under way at a time; more are refused" },
  inFlightBytesMax: { about: "bytes of the requests that a node has under way at a time" },
  valueBytesMax: { about: "bytes of one value", isAlike: true },
  recordBytesMax: { about: "bytes of all siblings of a key after a put", isAlike: true },
  siblingsMax: { about: "siblings of a key after a put", isAlike: true },
  vectorEntriesMax: { about: "entries in the context that a client brings", isAlike: true },
  hintBytesPerTargetMax: {
    about: "bytes of writes that are kept for one owner that cannot be reached",
  },
  hintBytesMax: { about: "bytes of writes that are kept for all owners that cannot be reached" },
  hintWindowMs: { about: "for an owner that is away longer no more writes are kept" },
  hintDeliveryDelayMs: { about: "how long an owner that is back is left in peace before that" },
  handoffRowsPerSecond: { about: "kept writes that an owner is brought in a second" },
  gcIntervalMs: { about: "how often it is looked whether deletions can be forgotten" },
  gcEpochMs: { about: "how long an era lasts at least; a deletion is forgotten after two" },
};

export const CONFIG_SETTINGS: readonly Setting[] = defineSection("config", DEFINITIONS, {
  usual: { ...DEFAULT_CONFIG },
  bounds: CONFIG_BOUNDS,
});
