/**
 * Everything that can be said to a node. What is not in here cannot be said: a new setting is one
 * more row, and has its flag, its variable, its place in files and in the schema, and its line in
 * the documentation.
 */
import { CLUSTER_SETTINGS } from "./cluster-rows.ts";
import { CONFIG_SETTINGS } from "./config-rows.ts";
import { GATEWAY_SETTINGS } from "./gateway-rows.ts";
import { LIMIT_SETTINGS } from "./limits-rows.ts";
import { MEMBER_SETTINGS } from "./member-rows.ts";
import type { Setting } from "./setting.ts";
import { STORAGE_SETTINGS } from "./storage-rows.ts";
import { PROCESS_SETTINGS } from "./process-rows.ts";

/** What `gramme dev` can hand on to each of its nodes as well. */
export const SHARED_SETTINGS: readonly Setting[] = [
  ...CLUSTER_SETTINGS,
  ...CONFIG_SETTINGS,
  ...LIMIT_SETTINGS,
  ...STORAGE_SETTINGS,
];

/** What `gramme start` alone is told. */
export const NODE_SETTINGS: readonly Setting[] = [
  ...MEMBER_SETTINGS,
  ...GATEWAY_SETTINGS,
  ...PROCESS_SETTINGS,
];

export const SETTINGS: readonly Setting[] = [...NODE_SETTINGS, ...SHARED_SETTINGS];
