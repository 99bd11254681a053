/**
 * An archive: the backup of one cluster in a directory or under an S3 prefix.
 *
 * `archive.json` is the only object in plain text. It names the format, the source and the
 * encryption key. Every other object is bound to it, so a change to it invalidates them all.
 */
import { createHmac, randomBytes } from "node:crypto";
import * as v from "valibot";
import { BackupError } from "../storage/backup-error.ts";
import type { ObjectStore } from "../storage/object-store.ts";
import { PRINTABLE } from "./manifest.ts";
import {
  type DecodedObject,
  decodeObject,
  encodeObject,
  type ObjectContent,
} from "./object-codec.ts";

/** What an archive is a backup of. */
export interface ArchiveSource {
  readonly clusterId: string;
  /** Present for a single node whose cluster ID is the default, and so identifies nothing. */
  readonly storageId?: string | undefined;
  /** Present if the archive holds only this bucket. */
  readonly bucket?: string | undefined;
}

/** An object that is missing or corrupt. */
export class DamagedObjectError extends BackupError {
  readonly damage: { readonly object: string; readonly problem: string };

  constructor(location: string, object: string, problem: string) {
    const remedy = "run gramme verify to list all damage, and use another copy of the backup";
    super("damaged", `${location}: the backup is damaged: ${object} ${problem}`, remedy);
    this.damage = { object, problem };
  }
}

const VERSION = 1;
const DESCRIPTION_NAME = "archive.json";
const DESCRIPTION_BYTES_MAX: number = 64 * 1024;
const VERSIONED = v.pipe(v.string(), v.parseJson(), v.looseObject({ version: v.number() }));
const DESCRIPTION = v.object({
  version: v.literal(VERSION),
  id: PRINTABLE,
  clusterId: PRINTABLE,
  storageId: v.optional(PRINTABLE),
  bucket: v.optional(PRINTABLE),
  keyCheck: v.optional(PRINTABLE),
});

export class Archive {
  readonly store: ObjectStore;
  readonly source: ArchiveSource;
  readonly #description: string;
  readonly #key: Uint8Array | undefined;

  static async open(store: ObjectStore, key?: Uint8Array): Promise<Archive> {
    const bytes = await store.get(DESCRIPTION_NAME);
    const start = bytes?.subarray(0, DESCRIPTION_BYTES_MAX);
    if (start !== undefined) return new Archive(store, Buffer.from(start).toString(), key);
    const problem = `${store.location}: not a backup: ${DESCRIPTION_NAME} is missing`;
    throw new BackupError("storage", problem, "pass the location that gramme backup wrote to");
  }

  /** The location must be empty, or hold an archive of the same source. */
  static async openOrCreate(
    store: ObjectStore,
    source: ArchiveSource,
    key?: Uint8Array,
  ): Promise<Archive> {
    const remedy = "choose a new or empty location";
    const names = await store.list();
    if (names.length === 0) {
      const id = randomBytes(8).toString("hex");
      const description = { version: VERSION, id, ...source, keyCheck: keyCheckOf(id, key) };
      await store.create(DESCRIPTION_NAME, Buffer.from(`${JSON.stringify(description)}\n`));
    } else if (!names.includes(DESCRIPTION_NAME)) {
      throw new BackupError("storage", `${store.location}: the location is not empty`, remedy);
    }
    const archive = await Archive.open(store, key);
    const [found, wanted] = [formatSource(archive.source), formatSource(source)];
    // A store that has grown into a cluster keeps its location.
    const { storageId = archive.source.storageId } = source;
    if (found === wanted && storageId === archive.source.storageId) return archive;
    const other = found === wanted ? "another data directory" : `${found}, not of ${wanted}`;
    const problem = `${store.location} holds a backup of ${other}`;
    throw new BackupError("storage", problem, remedy);
  }

  private constructor(store: ObjectStore, description: string, key: Uint8Array | undefined) {
    const { id, clusterId, storageId, bucket, keyCheck } = parseDescription(
      store.location,
      description,
    );
    if (keyCheck !== keyCheckOf(id, key)) throw keyError(store.location, keyCheck, key);
    this.store = store;
    this.source = { clusterId, storageId, bucket };
    this.#description = description;
    this.#key = key;
  }

  /** Writers use consecutive names, so the second of two concurrent writers fails here. */
  async write(name: string, content: ObjectContent): Promise<void> {
    const bytes = await encodeObject(this.#description + name, content, this.#key);
    if (await this.store.create(name, bytes)) return;
    const problem = `${this.store.location}: another process has written ${name}`;
    throw new BackupError("storage", problem, "run only one gramme backup for each location");
  }

  /** Rejects with a DamagedObjectError if the object is missing or corrupt. */
  async read<Header>(
    name: string,
    schema: v.GenericSchema<unknown, Header>,
  ): Promise<DecodedObject<Header>> {
    const bytes = await this.store.get(name);
    if (bytes === undefined) throw this.damaged(name, "is missing");
    const content = await decodeObject(this.#description + name, bytes, this.#key, (problem) =>
      this.damaged(name, problem),
    );
    const header = v.safeParse(schema, content.header, { abortEarly: true });
    if (header.success) return { header: header.output, batches: content.batches };
    const field = v.getDotPath(header.issues[0]);
    throw this.damaged(name, `has an invalid ${field === null ? "header" : `field ${field}`}`);
  }

  damaged(name: string, problem: string): DamagedObjectError {
    return new DamagedObjectError(this.store.location, name, problem);
  }
}

export function formatSource({ clusterId, bucket }: ArchiveSource): string {
  return `${bucket === undefined ? "" : `bucket ${bucket} of `}cluster ${clusterId}`;
}

function parseDescription(location: string, text: string): v.InferOutput<typeof DESCRIPTION> {
  const versioned = v.safeParse(VERSIONED, text);
  if (versioned.success && versioned.output.version > VERSION) {
    const found = `the backup has format version ${versioned.output.version}`;
    const problem = `${location}: ${found}, and this program reads version ${VERSION}`;
    throw new BackupError("storage", problem, "use a newer version of gramme");
  }
  const description = v.safeParse(DESCRIPTION, versioned.output);
  if (description.success) return description.output;
  throw new DamagedObjectError(location, DESCRIPTION_NAME, "is malformed");
}

/** Distinguishes a wrong key from corruption. */
function keyCheckOf(id: string, key: Uint8Array | undefined): string | undefined {
  return key && createHmac("sha256", key).update(`gramme backup key ${id}`).digest("hex");
}

function keyError(location: string, keyCheck?: string, key?: Uint8Array): BackupError {
  if (keyCheck === undefined) {
    const remedy = "omit --encryption-key-file, or choose another location";
    return new BackupError("usage", `${location}: the backup is not encrypted`, remedy);
  }
  const problem = `the backup is encrypted${key === undefined ? "" : " with another key"}`;
  const remedy = "pass the file with its key as --encryption-key-file";
  return new BackupError("usage", `${location}: ${problem}`, remedy);
}
