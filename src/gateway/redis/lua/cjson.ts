/** The `cjson` library, with the default settings and the error messages of Redis. */
import { toBinary } from "../../../core/base/utf8.ts";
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
/** A long string is escaped in pieces, between which the limits are checked. */
const PIECE_LENGTH = 65_536;
const NEEDS_ESCAPE = /["\\/\x00-\x1f\x7f]/;

export const CJSON: LuaLibrary = {
  encode(lua, count) {
    if (count !== 1) lua.failArgument(1, "expected 1 argument");
    lua.push(encode(lua));
    return 1;
  },
  decode(lua, count) {
    if (count !== 1) lua.failArgument(1, "expected 1 argument");
    new JsonParser(lua, lua.binary(1)).parse();
    return 1;
  },
};

function encode(lua: LuaState): string {
  let json = "";
  let pieces = 0;
  const add = (text: string): void => {
    // Each piece is a node of a rope until the string is flattened.
    lua.checkSize(json.length + text.length + 32 * ++pieces);
    lua.step();
    json += text;
  };
  const refuse = (index: number, reason: string): never =>
    lua.fail(`Cannot serialise ${lua.typeName(index)}: ${reason}`);
  const scalar = (index: number): string => {
    const type = lua.type(index);
    if (type === STRING) return quote(lua, lua.binary(index));
    if (type === BOOLEAN) return String(lua.boolean(index));
    if (type === NIL || type === LIGHT_USERDATA) return "null";
    if (type !== NUMBER) refuse(index, "type not supported");
    const number = lua.number(index);
    if (!Number.isFinite(number)) refuse(index, "must not be NaN or Inf");
    lua.push(number);
    const text = lua.binary(-1);
    lua.pop();
    return text;
  };
  const value = (prefix: string, depth: number): void => {
    if (lua.type(-1) !== TABLE) return add(prefix + scalar(-1));
    if (depth > DEPTH_MAX) lua.fail(`Cannot serialise, excessive nesting (${depth})`);
    const table = lua.top();
    const { count, last, isArray } = lua.shapeOf(table);
    if (count === 0) return add(`${prefix}{}`);
    if (isArray) {
      if (last > 2 * count && last > 10) refuse(-1, "excessively sparse array");
      for (let index = 1; index <= last; index++, lua.pop()) {
        lua.get(table, index);
        value(index === 1 ? `${prefix}[` : ",", depth + 1);
      }
      return add("]");
    }
    let separator = `${prefix}{`;
    lua.forEach(table, () => {
      const type = lua.type(-2);
      if (type !== STRING && type !== NUMBER) refuse(-2, "table key must be a number or string");
      value(`${separator}${type === STRING ? scalar(-2) : `"${scalar(-2)}"`}:`, depth + 1);
      separator = ",";
    });
    add("}");
  };
  value("", 1);
  return json;
}

function quote(lua: LuaState, text: string): string {
  if (!NEEDS_ESCAPE.test(text)) return `"${text}"`;
  let quoted = '"';
  for (let at = 0; at < text.length; at += PIECE_LENGTH) {
    const piece = JSON.stringify(text.slice(at, at + PIECE_LENGTH)).slice(1, -1);
    quoted += piece.split("/").join("\\/").split("\x7f").join("\\u007f");
    lua.checkSize(quoted.length);
    lua.step(piece.length);
  }
  return `${quoted}"`;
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

  parse(): void {
    this.#value(this.#next(), 1);
    this.#expect(this.#next(), "T_END", "the end");
  }

  #value(first: string, depth: number): void {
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
      let token = this.#next();
      if (index === 1 && token === end) return lua.pop(isArray ? 1 : 0);
      if (!isArray) {
        this.#expect(token, "T_STRING", "object key string");
        this.#expect(this.#next(), "T_COLON", "colon");
        token = this.#next();
      }
      this.#value(token, depth + 1);
      lua.set();
      token = this.#next();
      if (token === end) return;
      this.#expect(token, "T_COMMA", `comma or ${isArray ? "array" : "object"} end`);
    }
  }

  #expect(found: string, token: string, name: string): void {
    if (found === token) return;
    this.#lua.fail(`Expected ${name} but found ${found} at character ${this.#tokenStart + 1}`);
  }

  /** Returns the name of the next token or of its defect, and pushes its value if it has one. */
  #next(): string {
    const lua = this.#lua;
    const json = this.#json;
    lua.step();
    for (; " \t\r\n".includes(json[this.#at] ?? "end"); this.#at++) lua.step();
    this.#tokenStart = this.#at;
    const char = json.charAt(this.#at++);
    if (char === '"') return this.#string();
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
    if (lua.c.lua_isnumber(lua.thread, -1) === 0) return "invalid token";
    const number = lua.number(-1);
    lua.pop();
    lua.push(number);
    return "T_NUMBER";
  }

  #string(): string {
    const json = this.#json;
    let text = "";
    for (let start = this.#at, at = start, escapes = 0; ; at++) {
      this.#lua.step();
      const char = json[at] ?? "\0";
      if (char !== '"' && char !== "\\" && char !== "\0") continue;
      text += json.slice(start, at);
      if (char === '"') {
        this.#at = at + 1;
        this.#lua.push(text);
        return "T_STRING";
      }
      ESCAPE.lastIndex = at;
      const escape = ESCAPE.exec(json)?.[0];
      if (escape === undefined || /\\[A-Z]/.test(escape)) {
        this.#tokenStart = at;
        if (char === "\0") return "unexpected end of string";
        return json[at + 1] === "u" ? "invalid unicode escape code" : "invalid escape code";
      }
      // Each escape adds two nodes to a rope.
      this.#lua.checkSize(64 * ++escapes);
      text += toBinary(JSON.parse(`"${escape}"`) as string);
      start = ESCAPE.lastIndex;
      at = start - 1;
    }
  }
}
