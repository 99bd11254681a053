/**
 * Bugs to find: for every checker at least one that it must see.
 *
 * A checker that has never found anything has shown nothing. `apply` plants the bug in the classes
 * of this process, for every run until it is undone; `gramme sim --planted <name>` runs with one.
 */
import { CALLER_BUGS } from "./caller-bugs.ts";
import { CAS_BUGS } from "./cas-bugs.ts";
import { CHANGE_BUGS } from "./change-bugs.ts";
import { CLUSTER_BUGS } from "./cluster-bugs.ts";
import { DISK_BUGS } from "./disk-bugs.ts";
import { HANDOFF_BUGS } from "./handoff-bugs.ts";
import { IDENTITY_BUGS } from "./identity-bugs.ts";
import { JOIN_BUGS } from "./join-bugs.ts";
import { LIVENESS_BUGS } from "./liveness-bugs.ts";
import { LOAD_BUGS } from "./load-bugs.ts";
import { PURGE_BUGS } from "./purge-bugs.ts";
import { QUORUM_BUGS } from "./quorum-bugs.ts";
import { STORAGE_BUGS } from "./storage-bugs.ts";
import { VOTE_BUGS } from "./vote-bugs.ts";
import type { PlantedBug } from "./planted-bug.ts";

export type { PlantedBug } from "./planted-bug.ts";

export const PLANTED_BUGS: ReadonlyMap<string, PlantedBug> = new Map([
  ...CHANGE_BUGS,
  ...CAS_BUGS,
  ...VOTE_BUGS,
  ...IDENTITY_BUGS,
  ...PURGE_BUGS,
  ...JOIN_BUGS,
  ...QUORUM_BUGS,
  ...DISK_BUGS,
  ...HANDOFF_BUGS,
  ...CLUSTER_BUGS,
  ...STORAGE_BUGS,
  ...LIVENESS_BUGS,
  ...CALLER_BUGS,
  ...LOAD_BUGS,
]);
