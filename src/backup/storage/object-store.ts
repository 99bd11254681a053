/** The storage of backups: named, immutable objects. */

/** A store reads no larger object. Most objects have about 4 MiB. */
export const OBJECT_BYTES_MAX: number = 1024 * 1024 * 1024;

/** Every method rejects with a BackupError. */
export interface ObjectStore {
  /** The directory or URL, for messages. */
  readonly location: string;
  /** Returns the names in ascending order. A directory that does not exist is empty. */
  list(): Promise<readonly string[]>;
  /** Returns undefined if the object does not exist. */
  get(name: string): Promise<Uint8Array | undefined>;
  /** Stores an object atomically and durably. Returns false if the name is taken. */
  create(name: string, bytes: Uint8Array): Promise<boolean>;
  /** Does nothing if the object does not exist. */
  delete(name: string): Promise<void>;
}
