/** The `cjson` library, with the default settings and the error messages of Redis. */
import { ByteWriter } from "../../../core/base/bytes.ts";
import { toBinary } from "../../../core/base/utf8.ts";
import { nextSlice } from "../../../net/time-slice.ts";
import type { Task } from "../tasks/task.ts";
import {
  BOOLEAN,
  LIGHT_USERDATA,
  type LuaLibrary,
  type LuaState,
  NIL,
  NUMBER,
  STRING,
  TABLE,
} from "./lua-state.ts";

const DEPTH_MAX = 1_000;
/** The time is checked after each piece of a long string. */
const PIECE_LENGTH = 65_536;
const SPACE = /[ \t\r\n]{1,4096}/y;
const PLAIN = /[^"\\\0]{1,4096}/y;
/** The escape of each byte that needs one. */
const ESCAPES = Array.from({ length: 256 }, (_, byte) => {
  if (byte === 0x2f) return "\\/";
  if (byte === 0x7f) return "\\u007f";
  const text = JSON.stringify(String.fromCharCode(byte)).slice(1, -1);
  return text.length > 1 ? text : undefined;
});

export const CJSON: LuaLibrary = {
  *encode(lua, count) {
    if (count !== 1) lua.failArgument(1, "expected 1 argument");
    const output = new ByteWriter();
    yield* encode(lua, output, 1);
    lua.push(output.view());
    return 1;
  },
  *decode(lua, count) {
    if (count !== 1) lua.failArgument(1, "expected 1 argument");
    yield* new JsonParser(lua, lua.binary(1)).parse();
    return 1;
  },
};

/** Encodes the value on top of the stack. */
function* encode(lua: LuaState, output: ByteWriter, depth: number): Task<void> {
  if (lua.mustPause()) yield nextSlice();
  lua.checkSize(output.length);
  const type = lua.type(-1);
  if (type === STRING) return yield* quote(lua, output, -1);
  if (type !== TABLE) return write(output, scalar(lua, -1));
  if (depth > DEPTH_MAX) lua.fail(`Cannot serialise, excessive nesting (${depth})`);
  const table = lua.top();
  const { count, last, isArray } = yield* lua.shapeOf(table);
  if (count === 0) return write(output, "{}");
  if (isArray) {
    if (last > 2 * count && last > 10) refuse(lua, -1, "excessively sparse array");
    for (let index = 1; index <= last; index++, lua.pop()) {
      lua.get(table, index);
      write(output, index === 1 ? "[" : ",");
      yield* encode(lua, output, depth + 1);
    }
    return write(output, "]");
  }
  let separator = "{";
  for (lua.startKeys(); lua.nextKey(table); lua.pop(), separator = ",") {
    write(output, separator);
    if (lua.type(-2) === STRING) yield* quote(lua, output, -2);
    else if (lua.type(-2) === NUMBER) write(output, `"${scalar(lua, -2)}"`);
    else refuse(lua, -2, "table key must be a number or string");
    write(output, ":");
    yield* encode(lua, output, depth + 1);
  }
  write(output, "}");
}

function write(output: ByteWriter, text: string): void {
  for (let at = 0; at < text.length; at++) output.u8(text.charCodeAt(at));
}

function refuse(lua: LuaState, index: number, reason: string): never {
  return lua.fail(`Cannot serialise ${lua.typeName(index)}: ${reason}`);
}

function scalar(lua: LuaState, index: number): string {
  const type = lua.type(index);
  if (type === BOOLEAN) return String(lua.boolean(index));
  if (type === NIL || type === LIGHT_USERDATA) return "null";
  if (type !== NUMBER) refuse(lua, index, "type not supported");
  const number = lua.number(index);
  if (!Number.isFinite(number)) refuse(lua, index, "must not be NaN or Inf");
  lua.push(number);
  const text = lua.binary(-1);
  lua.pop();
  return text;
}

function* quote(lua: LuaState, output: ByteWriter, index: number): Task<void> {
  const bytes = lua.view(index);
  write(output, '"');
  for (let from = 0; from < bytes.length; from += PIECE_LENGTH) {
    const to = Math.min(bytes.length, from + PIECE_LENGTH);
    for (let at = from; at < to; at++) {
      const escape = ESCAPES[bytes[at]!];
      if (escape === undefined) output.u8(bytes[at]!);
      else write(output, escape);
    }
    lua.checkSize(output.length);
    lua.addSteps(to - from);
    if (lua.mustPause()) yield nextSlice();
  }
  write(output, '"');
}

const PUNCTUATION: Readonly<Record<string, string>> = {
  "{": "T_OBJ_BEGIN",
  "}": "T_OBJ_END",
  "[": "T_ARR_BEGIN",
  "]": "T_ARR_END",
  ":": "T_COLON",
  ",": "T_COMMA",
  "": "T_END",
};
const WORD =
  /true|false|null|[-+]?(?:0x[\da-f]+|(?:\d+\.?\d*|\.\d+)(?:e[-+]?\d+)?|inf(?:inity)?|nan)/iy;
const ESCAPE =
  /\\(?:["\\/bfnrt]|u(?:d[89ab][\da-f]{2}\\ud[c-f][\da-f]{2}|(?!d[89a-f])[\da-f]{4}))/iy;

class JsonParser {
  readonly #lua: LuaState;
  readonly #json: string;
  #at = 0;
  #tokenStart = 0;

  constructor(lua: LuaState, json: string) {
    this.#lua = lua;
    this.#json = json;
  }

  *parse(): Task<void> {
    yield* this.#value(yield* this.#next(), 1);
    this.#expect(yield* this.#next(), "T_END", "the end");
  }

  *#value(first: string, depth: number): Task<void> {
    if (/^T_(STRING|NUMBER|BOOLEAN|NULL)$/.test(first)) return;
    const lua = this.#lua;
    const isArray = first === "T_ARR_BEGIN";
    if (!isArray) this.#expect(first, "T_OBJ_BEGIN", "value");
    if (depth > DEPTH_MAX) {
      lua.fail(`Found too many nested data structures (${depth}) at character ${this.#at}`);
    }
    const end = isArray ? "T_ARR_END" : "T_OBJ_END";
    lua.pushTable();
    for (let index = 1; ; index++) {
      if (isArray) lua.push(index);
      let token = yield* this.#next();
      if (index === 1 && token === end) return lua.pop(isArray ? 1 : 0);
      if (!isArray) {
        this.#expect(token, "T_STRING", "object key string");
        this.#expect(yield* this.#next(), "T_COLON", "colon");
        token = yield* this.#next();
      }
      yield* this.#value(token, depth + 1);
      yield* lua.setInLarge();
      token = yield* this.#next();
      if (token === end) return;
      this.#expect(token, "T_COMMA", `comma or ${isArray ? "array" : "object"} end`);
    }
  }

  #expect(found: string, token: string, name: string): void {
    if (found === token) return;
    this.#lua.fail(`Expected ${name} but found ${found} at character ${this.#tokenStart + 1}`);
  }

  /** Returns the name of the next token or of its defect, and pushes its value if it has one. */
  *#next(): Task<string> {
    const lua = this.#lua;
    const json = this.#json;
    do if (lua.mustPause()) yield nextSlice();
    while (this.#skip(SPACE) > 0);
    this.#tokenStart = this.#at;
    const char = json.charAt(this.#at++);
    if (char === '"') return yield* this.#string();
    const punctuation = PUNCTUATION[char];
    if (punctuation !== undefined) return punctuation;
    WORD.lastIndex = this.#tokenStart;
    const word = char === "." ? undefined : WORD.exec(json)?.[0];
    if (word === undefined) {
      return char === "-" || char === "+" ? "invalid number" : "invalid token";
    }
    this.#at = WORD.lastIndex;
    if (word === "null") {
      lua.c.lua_pushlightuserdata(lua.thread, 0);
      return "T_NULL";
    }
    if (word === "true" || word === "false") {
      lua.push(word === "true");
      return "T_BOOLEAN";
    }
    lua.push(word);
    if (!lua.isNumber(-1)) return "invalid token";
    const number = lua.number(-1);
    lua.pop();
    lua.push(number);
    return "T_NUMBER";
  }

  /** Skips the text that the pattern matches, and returns its length. */
  #skip(pattern: RegExp): number {
    pattern.lastIndex = this.#at;
    if (!pattern.test(this.#json)) return 0;
    const length = pattern.lastIndex - this.#at;
    this.#at += length;
    this.#lua.addSteps(length);
    return length;
  }

  *#string(): Task<string> {
    const [lua, json] = [this.#lua, this.#json];
    let text = "";
    for (let pieces = 1; ; pieces++) {
      if (lua.mustPause()) yield nextSlice();
      // Each piece adds two nodes to a rope.
      lua.checkSize(64 * pieces);
      const start = this.#at;
      text += json.slice(start, start + this.#skip(PLAIN));
      const char = json[this.#at] ?? "\0";
      if (char === '"') {
        this.#at++;
        lua.push(text);
        return "T_STRING";
      }
      if (char !== "\\" && char !== "\0") continue;
      ESCAPE.lastIndex = this.#at;
      const escape = ESCAPE.exec(json)?.[0];
      if (escape === undefined || /\\[A-Z]/.test(escape)) {
        this.#tokenStart = this.#at;
        if (char === "\0") return "unexpected end of string";
        return json[this.#at + 1] === "u" ? "invalid unicode escape code" : "invalid escape code";
      }
      text += toBinary(JSON.parse(`"${escape}"`) as string);
      this.#at += escape.length;
    }
  }
}
