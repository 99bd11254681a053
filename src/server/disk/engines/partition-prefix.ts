/** The start of every row key in LMDB and LevelDB: the partition number as a big-endian u16. */

/** Returns the prefix of all database keys of a partition, as a binary string. */
export function partitionPrefix(partition: number): string {
  return String.fromCharCode(partition >>> 8, partition & 0xff);
}

export function partitionOf(dbKey: string): number {
  return dbKey.charCodeAt(0) * 0x100 + dbKey.charCodeAt(1);
}
