/**
 * The names of the consistency levels. In a cluster without regions, the last three are the same as
 * `one` and `quorum`.
 *
 *     one, quorum, all          of all replicas of the key
 *     local-one, local-quorum   of the replicas in the region of the node that receives the request
 *     each-quorum               a majority of the replicas in every region
 */

/** The index is the encoding in requests and in the catalogue. */
export const NAMED_LEVELS = [
  "one",
  "quorum",
  "all",
  "local-one",
  "local-quorum",
  "each-quorum",
] as const;

/** A consistency level that adapts to the number of replicas. */
export type NamedLevel = (typeof NAMED_LEVELS)[number];

/** The names as a list for messages. */
export const NAMED_LEVELS_TEXT: string = NAMED_LEVELS.join(", ");

export function isNamedLevel(value: unknown): value is NamedLevel {
  return NAMED_LEVELS.includes(value as NamedLevel);
}

/** Whether only the replicas in the own region count. */
export function isLocalLevel(level: number | string | undefined): boolean {
  return level === "local-one" || level === "local-quorum";
}

/** Converts a consistency level to a replica count. Returns undefined if it is out of range. */
export function levelCount(level: number | NamedLevel, replicas: number): number | undefined {
  if (level === "one" || level === "local-one") return 1;
  if (level === "all") return replicas;
  if (isNamedLevel(level)) return (replicas >> 1) + 1;
  return Number.isInteger(level) && level >= 1 && level <= replicas ? level : undefined;
}
