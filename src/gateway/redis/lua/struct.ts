/** The `struct` library, with the sizes and the byte order of x86-64 as defaults. */
import { ByteWriter } from "../../../core/base/bytes.ts";
import { nextSlice } from "../../../net/time-slice.ts";
import type { Task } from "../tasks/task.ts";
import { type LuaLibrary, type LuaState, NUMBER } from "./lua-state.ts";

const SIZES: Readonly<Record<string, number>> = {
  b: 1,
  B: 1,
  h: 2,
  H: 2,
  i: 4,
  I: 4,
  l: 8,
  L: 8,
  T: 8,
  f: 4,
  d: 8,
  x: 1,
  c: 1,
  s: 0,
};

interface Field {
  readonly option: string;
  readonly size: number;
  readonly isLittle: boolean;
  /** The number of bytes that precede the field to align it. */
  readonly padding: number;
}

/** Between the fields, it yields the promises for which its reader must wait. */
function* fieldsOf(lua: LuaState, position: () => number): Generator<Field | Promise<void>> {
  let isLittle = true;
  let alignment = 1;
  for (const [, option = "", digits] of lua.binary(1).matchAll(/([^])((?<=[iIc!])\d+)?/g)) {
    if (lua.mustPause()) yield nextSlice();
    const size = digits === undefined ? SIZES[option] : Number(digits);
    if (option === "<" || option === ">") isLittle = option === "<";
    else if (option === "!") {
      alignment = size ?? 8;
      if (!Number.isInteger(Math.log2(alignment))) {
        lua.fail(`alignment ${size} is not a power of 2`);
      }
    } else if (size !== undefined) {
      if (size > 32 && option !== "c") lua.fail(`integral size ${size} is larger than limit of 32`);
      const unit = option === "c" ? 1 : Math.min(size || 1, alignment);
      yield { option, size, isLittle, padding: (unit - (position() & (unit - 1))) & (unit - 1) };
    } else if (option !== " ") lua.failArgument(1, `invalid format option '${option}'`);
  }
}

export const STRUCT: LuaLibrary = {
  *pack(lua): Task<number> {
    const output = new ByteWriter();
    let index = 1;
    for (const field of fieldsOf(lua, () => output.length)) {
      if (field instanceof Promise) {
        yield field;
        continue;
      }
      const { option, size, isLittle, padding } = field;
      lua.checkSize(output.length);
      output.raw(new Uint8Array(padding));
      if (option === "c" || option === "s") {
        const bytes = lua.view(++index);
        if (bytes.length < size) lua.failArgument(index + 1, "string too short");
        output.raw(bytes.subarray(0, size || bytes.length));
      } else if (option !== "x") {
        const value = lua.numberArgument(++index);
        const bytes = Buffer.alloc(32);
        if (option === "f") bytes.writeFloatLE(value);
        else if (option === "d") bytes.writeDoubleLE(value);
        else if (Number.isFinite(value)) {
          bytes.writeBigInt64LE(BigInt.asIntN(64, BigInt(Math.trunc(value))));
        }
        output.raw(isLittle ? bytes.subarray(0, size) : bytes.subarray(0, size).reverse());
      }
      if (option === "s" || option === "x") output.u8(0);
    }
    lua.push(output.view());
    return 1;
  },
  *unpack(lua, count): Task<number> {
    let at = lua.type(3) > 0 ? Math.trunc(lua.numberArgument(3)) - 1 : 0;
    if (!(at >= 0)) lua.failArgument(3, "offset must be 1 or greater");
    for (const field of fieldsOf(lua, () => at)) {
      if (field instanceof Promise) {
        yield field;
        continue;
      }
      const { option, size, isLittle, padding } = field;
      lua.reserve();
      const input = lua.view(2);
      let length = size;
      at += padding;
      if (option === "c" && size === 0) {
        if (lua.top() === count || lua.type(-1) !== NUMBER) {
          lua.fail("format 'c0' needs a previous size");
        }
        length = Math.trunc(lua.number(-1));
        lua.pop();
      }
      if (!(length >= 0 && at + length <= input.length)) {
        lua.failArgument(2, "data string too short");
      }
      if (option === "s") length = input.indexOf(0, at) - at;
      if (length < 0) lua.fail("unfinished string in data");
      const bytes = Buffer.from(input.subarray(at, at + length));
      at += option === "s" ? length + 1 : length;
      if (option === "c" || option === "s") lua.push(bytes);
      else if (option !== "x") lua.push(toNumber(option, isLittle ? bytes.reverse() : bytes));
    }
    lua.push(at + 1);
    return lua.top() - count;
  },
  *size(lua): Task<number> {
    let total = 0;
    for (const field of fieldsOf(lua, () => total)) {
      if (field instanceof Promise) {
        yield field;
        continue;
      }
      const { option, size, padding } = field;
      if (option === "s") lua.failArgument(1, "option 's' has no fixed size");
      if (option === "c" && size === 0) lua.failArgument(1, "option 'c0' has no fixed size");
      total += padding + size;
    }
    lua.push(total);
    return 1;
  },
};

function toNumber(option: string, bigEndian: Buffer): number {
  if (option === "f") return bigEndian.readFloatBE();
  if (option === "d") return bigEndian.readDoubleBE();
  const bits = Math.min(8 * bigEndian.length, 64);
  const value = BigInt(`0x0${bigEndian.toString("hex")}`);
  return Number(option >= "a" ? BigInt.asIntN(bits, value) : BigInt.asUintN(bits, value));
}
