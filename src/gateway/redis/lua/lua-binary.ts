/**
 * Reads the WebAssembly build of Lua 5.4 from the `wasmoon` package, and patches it in memory. The
 * patches make numbers behave as in Lua 5.1, and let the host suspend the interpreter in any
 * loop, be it in Lua code, in a library function or in the compiler. See
 * docs/internals/decisions.md#lua.
 */
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { ByteReader, ByteWriter } from "../../../core/base/bytes.ts";
import { utf8Encode } from "../../../core/base/utf8.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import { isSliceOver, nextSlice } from "../../../net/time-slice.ts";
import { hex, METER_GLOBALS, type Signature, SuspendableCode } from "./suspendable-code.ts";

/** The patches refer to the functions and globals of this build by their indexes. */
const SHA256 = "95f3f19ddb740125883bc41d5ec670cd0828e7b58c8bdad385323cbff497b55c";

const TYPE_SECTION = 1;
const IMPORT_SECTION = 2;
const FUNCTION_SECTION = 3;
const GLOBAL_SECTION = 6;
const CODE_SECTION = 10;

const REPLACEMENTS = [
  // The memory starts with 2 MiB instead of 16 MiB. Half of it is the C stack.
  [hex("0507 0101 8002 808002"), hex("0507 0101 a000")],
  // `l_str2int` always fails, so numerals and numeric strings become doubles.
  [hex("2008 2005 45 72 0d00 4200 2009 7d"), hex("4101")],
  // `l_str2d` no longer rejects "inf" and "nan".
  [hex("41ce00 46 0d03 1a"), hex("418002")],
  // `tostringbuff` appends ".0" if a number consists of these characters. They become "".
  [utf8Encode("-0123456789\0"), hex("00")],
] as const;

/** The new body of `lua_tointegerx` truncates what `lua_tonumberx` returns. */
const TO_INTEGER = 24;
const TO_INTEGER_BODY = hex("00 2000 2001 2002 1032 fc06 0b");

async function readOriginal(): Promise<Buffer> {
  // `import.meta.url` is empty in an application's CommonJS bundle.
  const packages = createRequire(import.meta.url || `${process.cwd()}/`);
  return readFile(packages.resolve("wasmoon/dist/glue.wasm"));
}

export async function readLuaBinary(): Promise<Uint8Array> {
  const binary = await readOriginal().catch(() => undefined);
  if (binary === undefined || createHash("sha256").update(binary).digest("hex") !== SHA256) {
    throw new CommandFailure(
      "ERR the node cannot read its Lua interpreter; run npm install wasmoon@1.16.0 next to its " +
        "program, and restart it",
    );
  }
  for (const [from, to] of REPLACEMENTS) binary.set(to, binary.indexOf(from));
  const input = new ByteReader(binary);
  const output = new ByteWriter(binary.length);
  output.raw(input.raw(8));
  const sections: Uint8Array[] = [];
  while (input.remaining > 0) {
    const id = input.u8();
    const section = (sections[id] = input.blob());
    output.u8(id);
    if (id === CODE_SECTION) output.blob(await patchCode(sections));
    else output.blob(id === GLOBAL_SECTION ? addGlobals(section) : section);
  }
  return output.view();
}

function addGlobals(section: Uint8Array): Uint8Array {
  return Buffer.concat([Uint8Array.of(section[0]! + 2), section.subarray(1), METER_GLOBALS]);
}

async function patchCode(sections: readonly Uint8Array[]): Promise<Uint8Array> {
  const entries = <Entry>(id: number, read: (input: ByteReader) => Entry): Entry[] => {
    const input = new ByteReader(sections[id]!);
    return Array.from({ length: input.varint() }, () => read(input));
  };
  const types = entries(TYPE_SECTION, (input): Signature => {
    input.u8();
    return { parameters: [...input.blob()], results: [...input.blob()] };
  });
  const typeOf = (input: ByteReader): Signature => types[input.varint()]!;
  const imports = entries(IMPORT_SECTION, (input) => {
    // Each import has two names, and is a function.
    input.blob();
    input.blob();
    input.u8();
    return typeOf(input);
  });
  const functions = [...imports, ...entries(FUNCTION_SECTION, typeOf)];
  const bodies = entries(CODE_SECTION, (input) => input.blob()).with(TO_INTEGER, TO_INTEGER_BODY);
  const code = new SuspendableCode({ types, functions }, bodies);
  const output = new ByteWriter();
  output.varint(bodies.length);
  for (const index of bodies.keys()) {
    if (isSliceOver()) await nextSlice();
    const body = new ByteWriter();
    code.write(body, index);
    output.blob(body.view());
  }
  return output.view();
}
