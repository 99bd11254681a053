/**
 * Protects the cursor of a page (see `core/storage/page-reader.ts`) while a client holds it.
 *
 *     nonce │ authentication tag │ the encrypted cursor
 *
 * An engine trusts its positions, so a forged cursor could make it read anywhere. A position can
 * also be a key that the client may not read. Each cursor is therefore encrypted and authenticated
 * with a secret of this process.
 */
import { createCipheriv, createDecipheriv, randomBytes } from "node:crypto";
import { assert } from "../../core/base/assert.ts";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import { CURSOR_BYTES_MAX } from "../../core/storage/page-limits.ts";
import { NO_CURSOR } from "../../core/storage/page-reader.ts";

const CIPHER = "aes-256-gcm";
const NONCE_BYTES = 12;
const HEADER_BYTES = NONCE_BYTES + 16;

export class ScanCursorCodec {
  readonly #secret: Uint8Array = randomBytes(32);

  seal(cursor: string): Uint8Array {
    if (cursor === NO_CURSOR) return EMPTY_BYTES;
    const nonce = randomBytes(NONCE_BYTES);
    const cipher = createCipheriv(CIPHER, this.#secret, nonce);
    const encrypted = [cipher.update(cursor, "latin1"), cipher.final()];
    const sealed = new Uint8Array(Buffer.concat([nonce, cipher.getAuthTag(), ...encrypted]));
    assert(sealed.length <= CURSOR_BYTES_MAX, `scan cursor is too long: ${sealed.length} bytes`);
    return sealed;
  }

  /** Returns undefined unless this codec sealed the cursor. */
  open(sealed: Uint8Array): string | undefined {
    if (sealed.length === 0) return NO_CURSOR;
    if (sealed.length < HEADER_BYTES) return undefined;
    const decipher = createDecipheriv(CIPHER, this.#secret, sealed.subarray(0, NONCE_BYTES));
    decipher.setAuthTag(sealed.subarray(NONCE_BYTES, HEADER_BYTES));
    const cursor = decipher.update(sealed.subarray(HEADER_BYTES)).toString("latin1");
    try {
      decipher.final();
    } catch {
      return undefined;
    }
    return cursor;
  }
}
