/** The source texts of the scripts that clients have sent to this listener, by SHA-1 digest. */
import { hash } from "node:crypto";

/** Beyond this size, the least recently used scripts are dropped. Clients then send them again. */
const BYTES_MAX = 32 * 1024 * 1024;
const ENTRY_BYTES = 256;

export class ScriptCache {
  /** Least recently used first. */
  readonly #sources: Map<string, Uint8Array> = new Map();
  #bytes = 0;

  /** Returns the digest. */
  add(source: Uint8Array): string {
    const sha = digestOf(source);
    if (this.get(sha) !== undefined) return sha;
    for (const oldest of this.#sources.keys()) {
      if (this.#bytes + source.length <= BYTES_MAX) break;
      this.delete(oldest);
    }
    // The copy does not retain the received chunk.
    this.#sources.set(sha, new Uint8Array(source));
    this.#bytes += source.length + ENTRY_BYTES;
    return sha;
  }

  get(sha: string): Uint8Array | undefined {
    const source = this.#sources.get(sha);
    if (source !== undefined && this.#sources.delete(sha)) this.#sources.set(sha, source);
    return source;
  }

  delete(sha: string): void {
    const source = this.#sources.get(sha);
    if (source !== undefined) this.#bytes -= source.length + ENTRY_BYTES;
    this.#sources.delete(sha);
  }

  clear(): void {
    this.#sources.clear();
    this.#bytes = 0;
  }
}

export function digestOf(source: Uint8Array): string {
  return hash("sha1", source);
}
