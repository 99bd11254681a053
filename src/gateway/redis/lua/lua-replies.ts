/** Converts replies to Lua values and back, by the rules of Redis. */
import { toBinary } from "../../../core/base/utf8.ts";
import {
  DoubleReply,
  ErrorReply,
  floatText,
  NullArray,
  PushReply,
  type RespReply,
  StatusReply,
  VerbatimReply,
} from "../../../core/commands/reply.ts";
import { nextSlice } from "../../../net/time-slice.ts";
import type { Task } from "../tasks/task.ts";
import type { RespVersion } from "../resp/reply-writer.ts";
import { BOOLEAN, type LuaState, NIL, NUMBER, STRING, TABLE } from "./lua-state.ts";

const DEPTH_MAX = 200;
/** The memory that an argument or an element of a reply needs in addition to its content. */
export const ELEMENT_BYTES = 64;

export function* pushReply(lua: LuaState, reply: RespReply, protocol: RespVersion): Task<void> {
  if (reply instanceof Uint8Array || typeof reply === "number") lua.push(reply);
  else if (reply === null || reply instanceof NullArray) lua.push(protocol === 2 ? false : null);
  else if (typeof reply === "string") lua.push(toBinary(reply));
  else if (typeof reply === "bigint") lua.push(Number(reply));
  else if (Array.isArray(reply)) yield* pushList(lua, reply as RespReply[], protocol);
  else if (reply instanceof StatusReply) pushField(lua, "ok", toBinary(reply.text));
  else if (reply instanceof ErrorReply) pushField(lua, "err", toBinary(reply.text));
  else if (reply instanceof PushReply) yield* pushList(lua, reply.lists, protocol);
  else if (reply instanceof DoubleReply) {
    if (protocol === 2) lua.push(floatText(reply.value));
    else pushField(lua, "double", reply.value);
  } else if (reply instanceof VerbatimReply) {
    if (protocol === 2) return lua.push(toBinary(reply.text));
    lua.pushTable(0, 1);
    lua.push("verbatim_string");
    pushField(lua, "string", toBinary(reply.text));
    lua.push("format");
    lua.push("txt");
    lua.set();
    lua.set();
  } else yield* pushEntries(lua, reply as ReadonlyMap<RespReply, RespReply>, protocol);
}

/** Pushes a map or a set. */
function* pushEntries(
  lua: LuaState,
  entries: ReadonlyMap<RespReply, RespReply>,
  protocol: RespVersion,
): Task<void> {
  const isMap = entries instanceof Map;
  if (protocol === 2) {
    return yield* pushList(lua, isMap ? [...entries].flat() : [...entries.keys()], protocol);
  }
  lua.pushTable(0, 1);
  lua.push(isMap ? "map" : "set");
  lua.pushTable(0, entries.size);
  for (const [key, value] of entries.entries()) {
    if (lua.mustPause()) yield nextSlice();
    yield* pushReply(lua, key, protocol);
    if (isMap) yield* pushReply(lua, value, protocol);
    else lua.push(true);
    lua.set();
  }
  lua.set();
}

export function* pushList(
  lua: LuaState,
  list: readonly RespReply[],
  protocol: RespVersion,
): Task<void> {
  lua.pushTable(list.length);
  for (let index = 0; index < list.length; index++) {
    if (lua.mustPause()) yield nextSlice();
    const element = list[index]!;
    lua.push(index + 1);
    if (element instanceof Uint8Array) lua.push(element);
    else yield* pushReply(lua, element, protocol);
    lua.set();
  }
}

/** Pushes a table with one field. */
export function pushField(lua: LuaState, name: string, value: string | number): void {
  lua.pushTable(0, 1);
  lua.push(name);
  lua.push(value);
  lua.set();
}

/** Converts the value at an absolute index. It runs no Lua code, because it ignores metatables. */
export function* toReply(
  lua: LuaState,
  index: number,
  protocol: RespVersion,
  depth = 0,
): Task<RespReply> {
  lua.spend(ELEMENT_BYTES);
  if (lua.mustPause()) yield nextSlice();
  const type = lua.type(index);
  if (type === STRING) return lua.bytes(index);
  if (type === NUMBER) return toInteger(lua.number(index));
  if (type === BOOLEAN) return lua.boolean(index) ? 1 : protocol === 2 ? null : 0;
  if (type !== TABLE) return null;
  if (depth === DEPTH_MAX) return new ErrorReply("ERR reached lua stack limit");
  lua.reserve();
  const top = lua.top();
  const convert = (at: number): Task<RespReply> => toReply(lua, at, protocol, depth + 1);
  const reply = yield* toTagged(lua, index, convert);
  lua.pop(lua.top() - top);
  if (reply !== undefined) return reply;
  const list: RespReply[] = [];
  for (; lua.get(index, list.length + 1) !== NIL; lua.pop()) list.push(yield* convert(top + 1));
  lua.pop();
  return list;
}

/** Converts a table such as `{ ok = "OK" }`. It leaves the fields that it reads on the stack. */
function* toTagged(
  lua: LuaState,
  table: number,
  convert: (index: number) => Task<RespReply>,
): Task<RespReply | undefined> {
  if (lua.get(table, "err") === STRING) return new ErrorReply(lua.text(-1));
  if (lua.get(table, "ok") === STRING) return new StatusReply(lua.text(-1));
  if (lua.get(table, "double") === NUMBER) return new DoubleReply(lua.number(-1));
  if (lua.get(table, "big_number") === STRING) return lua.text(-1);
  if (lua.get(table, "verbatim_string") === TABLE && lua.get(lua.top(), "string") === STRING) {
    return new VerbatimReply(lua.text(-1));
  }
  const isMap = lua.get(table, "map") === TABLE;
  if (!isMap && lua.get(table, "set") !== TABLE) return undefined;
  const top = lua.top();
  const entries = new Map<RespReply, RespReply>();
  const members = new Set<RespReply>();
  for (lua.startKeys(); lua.nextKey(top); lua.pop()) {
    const key = yield* convert(top + 1);
    if (isMap) entries.set(key, yield* convert(top + 2));
    else members.add(key);
  }
  return isMap ? entries : members;
}

/** Truncates as C does on x86-64, where a value out of range becomes the smallest integer. */
function toInteger(value: number): number | bigint {
  const integer = Math.trunc(value) + 0;
  if (Number.isSafeInteger(integer)) return integer;
  return Math.abs(integer) < 2 ** 63 ? BigInt(integer) : -(2n ** 63n);
}
