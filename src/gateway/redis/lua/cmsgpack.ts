/** The `cmsgpack` library. Like that of Redis, it has no binary or extension types. */
import { ByteWriter } from "../../../core/base/bytes.ts";
import { BOOLEAN, type LuaLibrary, type LuaState, NUMBER, STRING, TABLE } from "./lua-state.ts";

/** A table that is nested more deeply is packed as nil. */
const PACK_DEPTH_MAX = 16;
const UNPACK_DEPTH_MAX = 1_000;
const NUMBER_BYTES = Buffer.alloc(8);

export const CMSGPACK: LuaLibrary = {
  pack(lua, count) {
    if (count === 0) lua.failArgument(0, "MessagePack pack needs input.");
    const output = new ByteWriter();
    for (let index = 1; index <= count; index++) pack(lua, output, index, 0);
    lua.push(output.view());
    return 1;
  },
  unpack: (lua) => unpack(lua, 0, 0),
  unpack_one: (lua) => unpack(lua, 1, lua.number(2)),
  unpack_limit: (lua) => unpack(lua, lua.numberArgument(2), lua.number(3)),
};

function pack(lua: LuaState, output: ByteWriter, index: number, depth: number): void {
  lua.checkSize(output.length);
  lua.step();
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
    const { count, last, isArray } = lua.shapeOf(index);
    if (isArray && count === last) {
      packLength(output, count, 16, 0x90, 0xdc);
      for (let key = 1; key <= count; key++, lua.pop()) {
        lua.get(index, key);
        pack(lua, output, top + 1, depth + 1);
      }
    } else {
      packLength(output, count, 16, 0x80, 0xde);
      lua.forEach(index, () => {
        pack(lua, output, top + 1, depth + 1);
        pack(lua, output, top + 2, depth + 1);
      });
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
function unpack(lua: LuaState, limit: number, offset: number): number {
  // The view would not survive the growth of the memory.
  const input = Buffer.from(lua.view(1));
  if (offset < 0 || limit < 0) {
    lua.fail(`Invalid request to unpack with offset of ${offset} and limit of ${input.length}.`);
  }
  if (offset > input.length) {
    lua.fail(`Start offset ${offset} greater than input length ${input.length}.`);
  }
  let at = Math.trunc(offset) || 0;
  const take = (size: number): number => {
    if (size > input.length - at) lua.fail("Missing bytes in input.");
    return (at += size) - size;
  };
  const unsigned = (size: number): number => input.readUIntBE(take(size), size);
  const string = (size: number): void => lua.push(input.subarray(take(size), at));
  const table = (count: number, isMap: boolean, depth: number): void => {
    if (depth === UNPACK_DEPTH_MAX) lua.fail("Too many nested tables in input.");
    lua.pushTable();
    for (let index = 1; index <= count; index++) {
      if (isMap) value(depth + 1);
      else lua.push(index);
      value(depth + 1);
      lua.set();
    }
  };
  const value = (depth: number): void => {
    lua.step();
    const tag = input[take(1)]!;
    if (tag < 0x80 || tag >= 0xe0) lua.push((tag << 24) >> 24);
    else if (tag < 0xa0) table(tag & 15, tag < 0x90, depth);
    else if (tag < 0xc0) string(tag & 31);
    else if (tag >= 0xdc) table(unsigned(tag & 1 ? 4 : 2), tag >= 0xde, depth);
    else if (tag >= 0xd9) string(unsigned(1 << (tag - 0xd9)));
    else if (tag === 0xc0) lua.push(null);
    else if (tag === 0xc2 || tag === 0xc3) lua.push(tag === 0xc3);
    else if (tag === 0xca) lua.push(input.readFloatBE(take(4)));
    else if (tag === 0xcb) lua.push(input.readDoubleBE(take(8)));
    else if (tag === 0xcf || tag === 0xd3) lua.push(Number(input.readBigInt64BE(take(8))));
    else if (tag < 0xcc || tag > 0xd3) lua.fail("Bad data format in input.");
    else if (tag < 0xd0) lua.push(unsigned(1 << (tag & 3)));
    else lua.push(input.readIntBE(take(1 << (tag & 3)), 1 << (tag & 3)));
  };
  const isAll = limit === 0 && offset === 0;
  let count = 0;
  for (; at < input.length && (isAll || count < limit); count++) {
    lua.reserve();
    value(0);
  }
  if (isAll) return count;
  lua.push(at === input.length ? -1 : at);
  lua.c.lua_rotate(lua.thread, -count - 1, 1);
  return count + 1;
}
