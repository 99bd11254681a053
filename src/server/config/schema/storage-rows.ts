/** `storage.…`: how rows are kept, in the directory that each node has of its own. */
import {
  ENGINE_KINDS,
  STORAGE_DEFAULTS,
  type StorageSettings,
  SYNC_KINDS,
} from "../../disk/storage-settings.ts";
import { STORAGE_BOUNDS } from "../storage-settings.ts";
import { oneOf, YES } from "./kind.ts";
import { defineSection, type SettingInfo } from "./section.ts";
import type { Setting } from "./setting.ts";

const DEFINITIONS: { readonly [Field in keyof Omit<StorageSettings, "dir">]: SettingInfo } = {
  engine: {
    about: "what keeps the rows in the directory",
    kind: oneOf(ENGINE_KINDS),
    flag: "--engine <name>",
    variable: "GRAMME_ENGINE",
    later: "begin with an empty directory, which the others fill",
  },
  sync: {
    about: "a write counts as stored after its sync (always), or without",
    kind: oneOf(SYNC_KINDS),
    flag: "--sync <policy>",
    variable: "GRAMME_SYNC",
  },
  syncIntervalMs: { about: "between two syncs, with sync interval" },
  segmentBytes: { about: "the length of a file of the engine log" },
  reserveBytes: { about: "room that the engine log keeps for deletions on a full disk" },
  tailCacheBytes: { about: "bytes at the end of the log that are kept in memory" },
  restored: {
    about: "the directory comes from a backup: go on under a new identity",
    kind: YES,
    flag: "--restored",
    variable: undefined,
  },
  trustRestoredData: {
    about: "rows that were put back count, and nobody is asked whether they do",
    kind: YES,
    flag: "--trust-restored-data",
    variable: undefined,
  },
  discardRestoredData: {
    about: "rows that were put back and are too old are moved aside, and the others fill the node",
    kind: YES,
    flag: "--discard-restored-data",
    variable: undefined,
  },
};

export const STORAGE_SETTINGS: readonly Setting[] = defineSection("storage", DEFINITIONS, {
  usual: STORAGE_DEFAULTS,
  bounds: STORAGE_BOUNDS,
});
