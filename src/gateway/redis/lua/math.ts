/**
 * The functions of `math` that Lua 5.4 has dropped, or that it has changed to return integers or to
 * compare strings as text.
 */
import type { LuaLibrary } from "./lua-state.ts";

function unary(apply: (x: number) => number): LuaLibrary[string] {
  return (lua) => {
    lua.push(apply(lua.numberArgument(1)));
    return 1;
  };
}

function extreme(isBetter: (x: number, best: number) => boolean): LuaLibrary[string] {
  return (lua, count) => {
    let best = lua.numberArgument(1);
    for (let index = 2; index <= count; index++) {
      const x = lua.numberArgument(index);
      if (isBetter(x, best)) best = x;
    }
    lua.push(best);
    return 1;
  };
}

export const MATH: LuaLibrary = {
  floor: unary(Math.floor),
  ceil: unary(Math.ceil),
  sinh: unary(Math.sinh),
  cosh: unary(Math.cosh),
  tanh: unary(Math.tanh),
  max: extreme((x, best) => x > best),
  min: extreme((x, best) => x < best),
};
