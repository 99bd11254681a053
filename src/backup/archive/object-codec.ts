/**
 * Encodes the objects of an archive. See docs/internals/formats/backup.md.
 *
 *     content     JSON header | rows
 *     plain       gzip (content) | SHA-256
 *     encrypted   salt | AES-256-GCM (gzip (content)) | tag
 *
 * The hash and the tag also cover a label, so an object is invalid under another name or in another
 * archive. Each object has its own key, which is derived from its salt.
 *
 * Anyone can forge a plain object, and gzip expands its input up to a thousand times. The decoder
 * therefore checks each length first, and holds only one batch of rows in memory.
 */
import { createCipheriv, createDecipheriv, createHash, hkdfSync, randomBytes } from "node:crypto";
import { promisify } from "node:util";
import { constants, createGunzip, gzip } from "node:zlib";
import { ByteReader, bytesEqual, ByteWriter } from "../../core/base/bytes.ts";
import { type Key, KEY_BYTES_MAX } from "../../core/model/keys/key.ts";
import { isValidKey } from "../../core/model/keys/tuple.ts";
import type { KeyRecord } from "../../core/wire/bulk-codec.ts";

export interface ArchivedRow extends KeyRecord {
  /** The cluster time of the row's journal entry. It is absent in a base backup. */
  readonly time?: number;
}

export interface ObjectContent {
  readonly header: unknown;
  readonly rows: readonly ArchivedRow[];
}

export interface DecodedObject<Header = unknown> {
  readonly header: Header;
  /** It can be read once. */
  readonly batches: AsyncIterable<readonly ArchivedRow[]>;
}

export const ENCRYPTION_KEY_BYTES = 32;
const SALT_BYTES = 32;
const NONCE_BYTES = 12;
const TAG_BYTES = 16;
const HASH_BYTES = 32;
const HEADER_BYTES_MAX: number = 16 * 1024 * 1024;
/** This has room for the merge of several records of the largest size that a node stores. */
const RECORD_BYTES_MAX: number = 256 * 1024 * 1024;
const VARINT_BYTES_MAX = 8;
/** The most bytes of a row before its record. */
const ROW_HEAD_BYTES_MAX: number = KEY_BYTES_MAX + 3 * VARINT_BYTES_MAX;
const BATCH_BYTES: number = 256 * 1024;
const CIPHER = "aes-256-gcm";

export async function encodeObject(
  label: string,
  { header, rows }: ObjectContent,
  key: Uint8Array | undefined,
): Promise<Uint8Array> {
  const writer = new ByteWriter();
  writer.blob(Buffer.from(JSON.stringify(header)));
  for (const row of rows) {
    writer.varint(row.time ?? 0);
    writer.binary(row.key);
    writer.blob(row.record);
  }
  const body = await promisify(gzip)(writer.view(), { level: constants.Z_BEST_SPEED });
  if (key === undefined) return Buffer.concat([body, hashOf(label, body)]);
  const salt = randomBytes(SALT_BYTES);
  const cipher = createCipheriv(CIPHER, ...deriveKey(key, salt)).setAAD(Buffer.from(label));
  return Buffer.concat([salt, cipher.update(body), cipher.final(), cipher.getAuthTag()]);
}

/**
 * Rejects with the result of `damaged` if the object is corrupt or malformed, or was encoded with
 * another label or key. So does the iteration of its rows.
 */
export async function decodeObject(
  label: string,
  bytes: Uint8Array,
  key: Uint8Array | undefined,
  damaged: (problem: string) => Error,
): Promise<DecodedObject> {
  const body = key === undefined ? checkHash(label, bytes) : decrypt(label, bytes, key);
  if (body === undefined) throw damaged("fails its integrity check");
  try {
    // A parsed header can be twenty times as large, so it must not wait for the end of the stream.
    const header: unknown = JSON.parse(await readHeaderText(body));
    return { header, batches: readBatches(body, damaged) };
  } catch {
    throw damaged("has a malformed header");
  }
}

async function readHeaderText(body: Uint8Array): Promise<string> {
  await using content = new Content(body, constants.Z_DEFAULT_CHUNK);
  return Buffer.from(await content.header()).toString();
}

async function* readBatches(
  body: Uint8Array,
  damaged: (problem: string) => Error,
): AsyncGenerator<readonly ArchivedRow[]> {
  await using content = new Content(body, Math.min(BATCH_BYTES, 64 * body.length));
  try {
    await content.header();
    for (let rows = await content.rows(); rows.length > 0; rows = await content.rows()) yield rows;
  } catch {
    throw damaged("has a malformed row");
  }
}

/** Decompresses a body as far as it is read. Its methods reject if the content is malformed. */
class Content implements AsyncDisposable {
  readonly #chunks: AsyncIterator<Uint8Array, undefined>;
  #reader: ByteReader = new ByteReader(new Uint8Array());
  #hasEnded = false;

  constructor(body: Uint8Array, chunkSize: number) {
    this.#chunks = createGunzip({ chunkSize }).end(body)[Symbol.asyncIterator]();
  }

  async header(): Promise<Uint8Array> {
    await this.#fill(VARINT_BYTES_MAX);
    const length = this.#length(HEADER_BYTES_MAX);
    await this.#fill(length);
    return this.#take(length);
  }

  /** Returns no rows at the end. */
  async rows(): Promise<readonly ArchivedRow[]> {
    const rows: ArchivedRow[] = [];
    for (let bytes = 0; bytes < BATCH_BYTES;) {
      if (this.#reader.remaining < ROW_HEAD_BYTES_MAX) await this.#fill(ROW_HEAD_BYTES_MAX);
      if (this.#reader.remaining === 0) break;
      const time = this.#reader.varint();
      const key = this.#reader.binary() as Key;
      const length = this.#length(RECORD_BYTES_MAX);
      if (!isValidKey(key)) throw new RangeError("a key is invalid");
      if (this.#reader.remaining < length) await this.#fill(length);
      const record = this.#take(length);
      rows.push(time === 0 ? { key, record } : { key, record, time });
      bytes += key.length + length;
    }
    return rows;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#chunks.return?.();
  }

  #length(max: number): number {
    const length = this.#reader.varint();
    if (this.#reader.failed || length > max) throw new RangeError("a length is invalid");
    return length;
  }

  #take(length: number): Uint8Array {
    if (this.#reader.remaining < length) throw new RangeError("the content is cut off");
    return this.#reader.raw(length);
  }

  /** Makes this many bytes readable, unless the content ends before. */
  async #fill(wanted: number): Promise<void> {
    let length = this.#reader.remaining;
    if (length >= wanted || this.#hasEnded) return;
    const parts = [this.#reader.raw(length)];
    while (length < wanted && !this.#hasEnded) {
      const { value: chunk } = await this.#chunks.next();
      if (chunk === undefined) this.#hasEnded = true;
      else parts.push(chunk);
      length += chunk?.length ?? 0;
    }
    this.#reader = new ByteReader(Buffer.concat(parts));
  }
}

function hashOf(label: string, body: Uint8Array): Uint8Array {
  return createHash("sha256").update(`${label}\n`).update(body).digest();
}

function checkHash(label: string, bytes: Uint8Array): Uint8Array | undefined {
  const body = bytes.subarray(0, -HASH_BYTES);
  return bytesEqual(hashOf(label, body), bytes.subarray(-HASH_BYTES)) ? body : undefined;
}

function decrypt(label: string, bytes: Uint8Array, key: Uint8Array): Uint8Array | undefined {
  try {
    const derived = deriveKey(key, bytes.subarray(0, SALT_BYTES));
    const decipher = createDecipheriv(CIPHER, ...derived, { authTagLength: TAG_BYTES });
    decipher.setAAD(Buffer.from(label)).setAuthTag(bytes.subarray(-TAG_BYTES));
    const body = decipher.update(bytes.subarray(SALT_BYTES, -TAG_BYTES));
    return Buffer.concat([body, decipher.final()]);
  } catch {
    return undefined;
  }
}

function deriveKey(key: Uint8Array, salt: Uint8Array): [key: Uint8Array, nonce: Uint8Array] {
  const length = ENCRYPTION_KEY_BYTES + NONCE_BYTES;
  const bytes = new Uint8Array(hkdfSync("sha256", key, salt, "gramme backup object", length));
  return [bytes.subarray(0, ENCRYPTION_KEY_BYTES), bytes.subarray(ENCRYPTION_KEY_BYTES)];
}
