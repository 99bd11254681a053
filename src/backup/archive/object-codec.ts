/**
 * Encodes the objects of an archive. See docs/internals/formats/backup.md.
 *
 *     content     JSON header | rows
 *     plain       gzip (content) | SHA-256
 *     encrypted   salt | AES-256-GCM (gzip (content)) | tag
 *
 * The hash and the tag also cover a label, so an object is invalid under another name or in another
 * archive. Each object has its own key, which is derived from its salt.
 */
import { createCipheriv, createDecipheriv, createHash, hkdfSync, randomBytes } from "node:crypto";
import { promisify } from "node:util";
import { constants, gunzip, gzip } from "node:zlib";
import { ByteReader, bytesEqual, ByteWriter } from "../../core/base/bytes.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { KeyRecord } from "../../core/wire/bulk-codec.ts";

export interface ArchivedRow extends KeyRecord {
  /** The cluster time of the row's journal entry. It is absent in a base backup. */
  readonly time?: number;
}

export interface ObjectContent<Header = unknown> {
  readonly header: Header;
  readonly rows: readonly ArchivedRow[];
}

export const ENCRYPTION_KEY_BYTES = 32;
const SALT_BYTES = 32;
const NONCE_BYTES = 12;
const TAG_BYTES = 16;
const HASH_BYTES = 32;
const CONTENT_BYTES_MAX: number = 2 ** 31 - 1;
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

/** Returns undefined if the object is corrupt, or was encoded with another label or key. */
export async function decodeObject(
  label: string,
  bytes: Uint8Array,
  key: Uint8Array | undefined,
): Promise<ObjectContent | undefined> {
  try {
    const body = key === undefined ? checkHash(label, bytes) : decrypt(label, bytes, key);
    if (body === undefined) return undefined;
    const content = await promisify(gunzip)(body, { maxOutputLength: CONTENT_BYTES_MAX });
    const reader = new ByteReader(content);
    const header: unknown = JSON.parse(Buffer.from(reader.blob()).toString());
    const rows: ArchivedRow[] = [];
    while (reader.remaining > 0) {
      const time = reader.varint();
      const row = { key: reader.binary() as Key, record: reader.blob() };
      rows.push(time === 0 ? row : { ...row, time });
    }
    return reader.failed ? undefined : { header, rows };
  } catch {
    // The cipher, zlib and the JSON parser all throw on invalid input.
    return undefined;
  }
}

function hashOf(label: string, body: Uint8Array): Uint8Array {
  return createHash("sha256").update(`${label}\n`).update(body).digest();
}

function checkHash(label: string, bytes: Uint8Array): Uint8Array | undefined {
  const body = bytes.subarray(0, -HASH_BYTES);
  return bytesEqual(hashOf(label, body), bytes.subarray(-HASH_BYTES)) ? body : undefined;
}

function decrypt(label: string, bytes: Uint8Array, key: Uint8Array): Uint8Array {
  const derived = deriveKey(key, bytes.subarray(0, SALT_BYTES));
  const decipher = createDecipheriv(CIPHER, ...derived, { authTagLength: TAG_BYTES });
  decipher.setAAD(Buffer.from(label)).setAuthTag(bytes.subarray(-TAG_BYTES));
  return Buffer.concat([decipher.update(bytes.subarray(SALT_BYTES, -TAG_BYTES)), decipher.final()]);
}

function deriveKey(key: Uint8Array, salt: Uint8Array): [key: Uint8Array, nonce: Uint8Array] {
  const length = ENCRYPTION_KEY_BYTES + NONCE_BYTES;
  const bytes = new Uint8Array(hkdfSync("sha256", key, salt, "gramme backup object", length));
  return [bytes.subarray(0, ENCRYPTION_KEY_BYTES), bytes.subarray(ENCRYPTION_KEY_BYTES)];
}
