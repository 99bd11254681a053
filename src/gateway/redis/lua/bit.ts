/** The `bit` library, which operates on signed 32-bit integers. */
import type { LuaLibrary, LuaState } from "./lua-state.ts";

/** Adding this moves the rounded number into the low bits of a double. */
const ROUNDER = 2 ** 52 + 2 ** 51;
const DOUBLE = new DataView(new ArrayBuffer(8));

function bitsAt(lua: LuaState, index: number): number {
  DOUBLE.setFloat64(0, lua.numberArgument(index) + ROUNDER);
  return DOUBLE.getInt32(4);
}

/** Applies an operation to a fixed number of arguments, or folds all of them with it. */
function operator(apply: (x: number, y: number) => number, arity?: 1 | 2): LuaLibrary[string] {
  return (lua, count) => {
    let result = bitsAt(lua, 1);
    if (arity === 1) result = apply(result, 0);
    for (let index = 2; index <= (arity ?? count); index++) {
      result = apply(result, bitsAt(lua, index));
    }
    lua.push(result | 0);
    return 1;
  };
}

export const BIT: LuaLibrary = {
  tobit: operator((x) => x, 1),
  bnot: operator((x) => ~x, 1),
  bswap: operator((x) => (x << 24) | ((x & 0xff00) << 8) | ((x >>> 8) & 0xff00) | (x >>> 24), 1),
  band: operator((x, y) => x & y),
  bor: operator((x, y) => x | y),
  bxor: operator((x, y) => x ^ y),
  lshift: operator((x, y) => x << y, 2),
  rshift: operator((x, y) => x >>> y, 2),
  arshift: operator((x, y) => x >> y, 2),
  rol: operator((x, y) => (x << y) | (x >>> -y), 2),
  ror: operator((x, y) => (x >>> y) | (x << -y), 2),
  tohex(lua, count) {
    const digits = count < 2 ? 8 : bitsAt(lua, 2);
    const all = (bitsAt(lua, 1) >>> 0).toString(16).padStart(8, "0");
    const text = all.slice(Math.max(8 - Math.abs(digits), 0));
    lua.push(digits < 0 ? text.toUpperCase() : text);
    return 1;
  },
};
