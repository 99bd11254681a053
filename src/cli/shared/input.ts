/** Reads all of standard input, with a size limit so that an endless pipe cannot exhaust memory. */
import { CommandError, EXIT } from "./exit-codes.ts";

const INPUT_BYTES_MAX = 64 * 1024 * 1024;

export async function readInput(): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let length = 0;
  for await (const chunk of process.stdin as AsyncIterable<Uint8Array>) {
    length += chunk.length;
    if (length > INPUT_BYTES_MAX) {
      throw new CommandError(
        EXIT.usage,
        `standard input exceeds the limit of ${INPUT_BYTES_MAX / 2 ** 20} MiB per command`,
        "split the value across several keys",
      );
    }
    chunks.push(chunk);
  }
  const bytes = new Uint8Array(length);
  let at = 0;
  for (const chunk of chunks) {
    bytes.set(chunk, at);
    at += chunk.length;
  }
  return bytes;
}
