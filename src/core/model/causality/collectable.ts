/**
 * The kinds of row that tombstone GC collects.
 *
 *     tombstone   has no dots, and is removed
 *     expired     has only expired values, and becomes a tombstone
 *     prunable    has live values, and loses the context entries that none of them needs
 */
export type Collectable = "tombstone" | "expired" | "prunable";
