/**
 * Encodes the scan position that a client receives and sends back.
 *
 *     nonce │ tag │ encrypted: partition u16 │ kind u8 │ varint or bytes
 *
 * An engine trusts its positions, so a forged one could make it read anywhere. A position can also
 * be a key that the client may not read. Each cursor is therefore encrypted and authenticated with
 * a secret of this process. It is rejected for another partition, by another node, and after a
 * restart, when the engine's positions may have changed.
 */
import { createCipheriv, createDecipheriv, randomBytes } from "node:crypto";
import { assert } from "../../core/base/assert.ts";
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { ScanPosition } from "../../core/storage/engine.ts";
import { POSITION_BYTES_MAX } from "../../core/wire/bulk-codec.ts";

const CIPHER = "aes-256-gcm";
const NONCE_BYTES = 12;
const HEADER_BYTES = NONCE_BYTES + 16;
const NUMBER = 1;
const TEXT = 2;

export class ScanCursorCodec {
  readonly #secret: Uint8Array = randomBytes(32);

  /** Returns no bytes at the end of the scan. */
  seal(partition: number, position: ScanPosition | undefined): Uint8Array {
    if (position === undefined) return EMPTY_BYTES;
    const writer = new ByteWriter(64);
    writer.u16(partition);
    if (typeof position === "number") {
      writer.u8(NUMBER);
      writer.varint(position);
    } else {
      writer.u8(TEXT);
      writer.binary(position);
    }
    const nonce = randomBytes(NONCE_BYTES);
    const cipher = createCipheriv(CIPHER, this.#secret, nonce);
    const encrypted = [cipher.update(writer.finish()), cipher.final()];
    const sealed = new Uint8Array(Buffer.concat([nonce, cipher.getAuthTag(), ...encrypted]));
    assert(sealed.length <= POSITION_BYTES_MAX, `scan cursor is too long: ${sealed.length} bytes`);
    return sealed;
  }

  /** Returns undefined unless this codec sealed the cursor for this partition. */
  open(partition: number, sealed: Uint8Array): ScanPosition | undefined {
    if (sealed.length < HEADER_BYTES) return undefined;
    const decipher = createDecipheriv(CIPHER, this.#secret, sealed.subarray(0, NONCE_BYTES));
    decipher.setAuthTag(sealed.subarray(NONCE_BYTES, HEADER_BYTES));
    const reader = new ByteReader(new Uint8Array(decipher.update(sealed.subarray(HEADER_BYTES))));
    try {
      decipher.final();
    } catch {
      return undefined;
    }
    if (reader.u16() !== partition) return undefined;
    return reader.u8() === NUMBER ? reader.varint() : reader.binary();
  }
}
