/**
 * Reads the WebAssembly build of Lua 5.4 from the `wasmoon` package, and patches it in memory. The
 * patches make numbers behave as in Lua 5.1, and make every loop call the first import now and
 * then, which bounds the time of library functions as well as of Lua code. See
 * docs/internals/decisions.md#lua.
 */
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { ByteReader, ByteWriter } from "../../../core/base/bytes.ts";
import { utf8Encode } from "../../../core/base/utf8.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";

/** The patches refer to the functions and globals of this build by their indexes. */
const SHA256 = "95f3f19ddb740125883bc41d5ec670cd0828e7b58c8bdad385323cbff497b55c";

const GLOBAL_SECTION = 6;
const CODE_SECTION = 10;
const LOOP = 0x03;
const BULK_MEMORY = 0xfc;

const hex = (text: string): Buffer => Buffer.from(text.replaceAll(" ", ""), "hex");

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

/** Two mutable 32-bit globals: `fuel` (4) and `length` (5). */
const GLOBALS = hex("7f01 4100 0b 7f01 4100 0b");
/** `if (--fuel < 0) { fuel = 65536; import0(); }` */
const METER_LOOP = hex("2304 4101 6b 2404 2304 4100 48 0440 41808004 2404 1000 0b");
/** `fuel -= length >>> 6`, where `length` is the last operand of a copy or a fill. */
const METER_BULK = hex("2405 2304 2305 4106 76 6b 2404 2305");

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
  while (input.remaining > 0) {
    const id = input.u8();
    const section = input.raw(input.varint());
    const patch = id === CODE_SECTION ? patchCode : id === GLOBAL_SECTION ? addGlobals : undefined;
    output.u8(id);
    writeSized(output, patch?.(section) ?? section);
  }
  return output.view();
}

function addGlobals(section: Uint8Array): Uint8Array {
  return Buffer.concat([Uint8Array.of(section[0]! + 2), section.subarray(1), GLOBALS]);
}

function patchCode(section: Uint8Array): Uint8Array {
  const input = new ByteReader(section);
  const output = new ByteWriter(section.length);
  const count = input.varint();
  output.varint(count);
  for (let index = 0; index < count; index++) {
    const body = input.raw(input.varint());
    writeSized(output, index === TO_INTEGER ? TO_INTEGER_BODY : meter(body));
  }
  return output.view();
}

function meter(body: Uint8Array): Uint8Array {
  const output = new ByteWriter(body.length);
  let at = 1;
  let copied = 0;
  const skipIntegers = (count: number): void => {
    for (let left = count; left > 0; at++) if (body[at]! < 0x80) left--;
  };
  const insert = (code: Uint8Array, position: number): void => {
    output.raw(body.subarray(copied, position));
    output.raw(code);
    copied = position;
  };
  // A body starts with a count and a type for each group of local variables.
  skipIntegers(2 * body[0]!);
  while (at < body.length) {
    const opcode = body[at++]!;
    if (opcode === BULK_MEMORY) {
      insert(METER_BULK, at - 1);
      at += body[at] === 10 ? 3 : 2;
    } else if (opcode === 0x0e) skipIntegers(new ByteReader(body.subarray(at)).varint() + 2);
    else if (opcode === 0x43 || opcode === 0x44) at += opcode === 0x43 ? 4 : 8;
    else skipIntegers(immediatesOf(opcode));
    if (opcode === LOOP) insert(METER_LOOP, at);
  }
  output.raw(body.subarray(copied));
  return output.view();
}

/** Returns the number of variable-length integers that follow an opcode. */
function immediatesOf(opcode: number): number {
  const within = (first: number, last: number): boolean => opcode >= first && opcode <= last;
  if (opcode === 0x11 || within(0x28, 0x3e)) return 2;
  const isControl = within(0x02, 0x04) || within(0x0c, 0x0d) || opcode === 0x10;
  return isControl || within(0x20, 0x24) || within(0x3f, 0x42) ? 1 : 0;
}

function writeSized(output: ByteWriter, bytes: Uint8Array): void {
  output.varint(bytes.length);
  output.raw(bytes);
}
