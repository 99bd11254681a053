/**
 * Builds the CLI of an imaginary next release from the compiled sources. It has another version,
 * supports one more protocol and format version, and appends a field to its handshake.
 */
import assert from "node:assert/strict";
import { symlinkSync } from "node:fs";
import { join, resolve } from "node:path";
import { rolldown } from "rolldown";
import { FORMAT_MAX } from "#src/core/wire/format-version.ts";
import { PROTOCOL_MAX } from "#src/core/wire/handshake.ts";

export const NEXT_VERSION = "99.0.0";

const PATCHES: readonly (readonly [module: string, from: string | RegExp, to: string])[] = [
  ["server/version.js", /^[^]*$/, `export const VERSION = "${NEXT_VERSION}";`],
  ["core/wire/format-version.js", /FORMAT_MAX = \d+/, `FORMAT_MAX = ${FORMAT_MAX + 1}`],
  ["core/wire/handshake.js", /PROTOCOL_MAX = \d+/, `PROTOCOL_MAX = ${PROTOCOL_MAX + 1}`],
  ["core/wire/handshake.js", "FIELDS.write(writer, handshake);", "$& writer.u8(7);"],
];

/** Returns the path of the new command. */
export async function buildNextRelease(directory: string): Promise<string> {
  const pending = new Set(PATCHES);
  const transform = (source: string, id: string): string | undefined => {
    let code: string | undefined;
    for (const patch of PATCHES) {
      const [module, from, to] = patch;
      if (id !== resolve("dist", module)) continue;
      const before = code ?? source;
      code = before.replace(from, to);
      if (code !== before) pending.delete(patch);
    }
    return code;
  };
  const bundle = await rolldown({
    input: "dist/cli/main.js",
    platform: "node",
    external: /^[@a-z][^:]*(?<!\.js)$/,
    logLevel: "silent",
    plugins: [{ name: "next-release", transform }],
  });
  const names = { entryFileNames: "gramme.mjs", chunkFileNames: "[name].mjs" };
  await bundle.write({ dir: directory, keepNames: true, ...names });
  await bundle.close();
  assert.deepEqual([...pending], [], "these patches no longer match the sources");
  symlinkSync(resolve("node_modules"), join(directory, "node_modules"), "junction");
  return join(directory, "gramme.mjs");
}
