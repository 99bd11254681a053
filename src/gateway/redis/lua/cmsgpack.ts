/** The `cmsgpack` library. Like that of Redis, it has no binary or extension types. */
import { ByteWriter } from "../../../core/base/bytes.ts";
import { nextSlice } from "../../../net/time-slice.ts";
import type { Task } from "../tasks/task.ts";
import { BOOLEAN, type LuaLibrary, type LuaState, NUMBER, STRING, TABLE } from "./lua-state.ts";

/** A table that is nested more deeply is packed as nil. */
const PACK_DEPTH_MAX = 16;
const UNPACK_DEPTH_MAX = 1_000;
const NUMBER_BYTES = Buffer.alloc(8);

export const CMSGPACK: LuaLibrary = {
  *pack(lua, count) {
    if (count === 0) lua.failArgument(0, "MessagePack pack needs input.");
    const output = new ByteWriter();
    for (let index = 1; index <= count; index++) yield* pack(lua, output, index, 0);
    lua.push(output.view());
    return 1;
  },
  unpack: (lua) => unpack(lua, 0, 0),
  unpack_one: (lua) => unpack(lua, 1, lua.optionalNumber(2)),
  unpack_limit: (lua) => unpack(lua, lua.numberArgument(2), lua.optionalNumber(3)),
};

function* pack(lua: LuaState, output: ByteWriter, index: number, depth: number): Task<void> {
  lua.checkSize(output.length);
  if (lua.mustPause()) yield nextSlice();
  const type = lua.type(index);
  if (type === NUMBER) packNumber(output, lua.number(index));
  else if (type === BOOLEAN) output.u8(lua.boolean(index) ? 0xc3 : 0xc2);
  else if (type === STRING) {
    const bytes = lua.view(index);
    if (bytes.length >= 32 && bytes.length < 256) output.u16(0xd900 + bytes.length);
    else packLength(output, bytes.length, 32, 0xa0, 0xda);
    output.raw(bytes);
  } else if (type === TABLE && depth < PACK_DEPTH_MAX) {
    const top = lua.top();
    const { count, last, isArray } = yield* lua.shapeOf(index);
    if (isArray && count === last) {
      packLength(output, count, 16, 0x90, 0xdc);
      for (let key = 1; key <= count; key++, lua.pop()) {
        lua.get(index, key);
        yield* pack(lua, output, top + 1, depth + 1);
      }
    } else {
      packLength(output, count, 16, 0x80, 0xde);
      for (lua.startKeys(); lua.nextKey(index); lua.pop()) {
        yield* pack(lua, output, top + 1, depth + 1);
        yield* pack(lua, output, top + 2, depth + 1);
      }
    }
  } else output.u8(0xc0);
}

/** Adds a length below `limit` to the tag `short`. Others follow the tag `long` or `long + 1`. */
function packLength(
  output: ByteWriter,
  length: number,
  limit: number,
  short: number,
  long: number,
) {
  output.u8(length < limit ? short + length : length < 65_536 ? long : long + 1);
  if (length >= 65_536) output.u32(length);
  else if (length >= limit) output.u16(length);
}

function packNumber(output: ByteWriter, value: number): void {
  if (!Number.isInteger(value) || value >= 2 ** 63 || value < -(2 ** 63)) {
    const isFloat = Math.fround(value) === value;
    output.u8(isFloat ? 0xca : 0xcb);
    const size = isFloat ? NUMBER_BYTES.writeFloatBE(value) : NUMBER_BYTES.writeDoubleBE(value);
    return output.raw(NUMBER_BYTES.subarray(0, size));
  }
  if (value >= -32 && value < 128) return output.u8(value);
  const magnitude = value < 0 ? -2 * value - 1 : value;
  const width = magnitude < 2 ** 8 ? 0 : magnitude < 2 ** 16 ? 1 : magnitude < 2 ** 32 ? 2 : 3;
  output.u8((value < 0 ? 0xd0 : 0xcc) + width);
  NUMBER_BYTES.writeBigInt64BE(BigInt(value));
  output.raw(NUMBER_BYTES.subarray(8 - 2 ** width));
}

/** Pushes all values. With a limit or an offset, the next offset or -1 precedes them. */
function* unpack(lua: LuaState, limit: number, offset: number): Task<number> {
  // The view would not survive the growth of the memory.
  const input = Buffer.from(lua.view(1));
  if (offset < 0 || limit < 0) {
    lua.fail(`Invalid request to unpack with offset of ${offset} and limit of ${input.length}.`);
  }
  if (offset > input.length) {
    lua.fail(`Start offset ${offset} greater than input length ${input.length}.`);
  }
  const unpacker = new Unpacker(lua, input, Math.trunc(offset) || 0);
  const isAll = limit === 0 && offset === 0;
  let count = 0;
  for (; unpacker.at < input.length && (isAll || count < limit); count++) {
    lua.reserve();
    yield* unpacker.value(0);
  }
  if (isAll) return count;
  lua.push(unpacker.at === input.length ? -1 : unpacker.at);
  lua.c.lua_rotate(lua.thread, -count - 1, 1);
  return count + 1;
}

class Unpacker {
  at: number;
  readonly #lua: LuaState;
  readonly #input: Buffer;

  constructor(lua: LuaState, input: Buffer, at: number) {
    this.at = at;
    this.#lua = lua;
    this.#input = input;
  }

  /** Pushes the next value. */
  *value(depth: number): Task<void> {
    const lua = this.#lua;
    if (lua.mustPause()) yield nextSlice();
    const tag = this.#input[this.#take(1)]!;
    const isShort = tag >= 0x80 && tag < 0xa0;
    if (!isShort && (tag < 0xdc || tag >= 0xe0)) return lua.push(this.#scalar(tag));
    const count = isShort ? tag & 15 : this.#unsigned(tag & 1 ? 4 : 2);
    const isMap = isShort ? tag < 0x90 : tag >= 0xde;
    if (depth === UNPACK_DEPTH_MAX) lua.fail("Too many nested tables in input.");
    lua.pushTable();
    for (let index = 1; index <= count; index++) {
      if (isMap) yield* this.value(depth + 1);
      else lua.push(index);
      yield* this.value(depth + 1);
      // An invalid key raises an error, which can run Lua code.
      if (isMap || !isShort) yield* lua.setInLarge();
      else lua.set();
    }
  }

  #scalar(tag: number): Uint8Array | number | boolean | null {
    const input = this.#input;
    if (tag < 0x80 || tag >= 0xe0) return (tag << 24) >> 24;
    if (tag < 0xc0 || tag >= 0xd9) {
      const size = tag < 0xc0 ? tag & 31 : this.#unsigned(1 << (tag - 0xd9));
      return input.subarray(this.#take(size), this.at);
    }
    if (tag === 0xc0) return null;
    if (tag === 0xc2 || tag === 0xc3) return tag === 0xc3;
    if (tag === 0xca) return input.readFloatBE(this.#take(4));
    if (tag === 0xcb) return input.readDoubleBE(this.#take(8));
    if (tag === 0xcf || tag === 0xd3) return Number(input.readBigInt64BE(this.#take(8)));
    if (tag < 0xcc || tag > 0xd3) this.#lua.fail("Bad data format in input.");
    const size = 1 << (tag & 3);
    return tag < 0xd0 ? this.#unsigned(size) : input.readIntBE(this.#take(size), size);
  }

  #unsigned(size: number): number {
    return this.#input.readUIntBE(this.#take(size), size);
  }

  /** Skips bytes, and returns the offset of the first. */
  #take(size: number): number {
    if (size > this.#input.length - this.at) this.#lua.fail("Missing bytes in input.");
    return (this.at += size) - size;
  }
}
