/** Runs one script at a time in its own Lua state, and provides the `redis` library. */
import { secureRandom } from "../../../net/auth/secure-random.ts";
import { createHash } from "node:crypto";
import { EMPTY_BYTES } from "../../../core/base/bytes.ts";
import { binaryToBytes, fromBinary } from "../../../core/base/utf8.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import { REDIS_VERSION } from "../resp/redis-version.ts";
import { ErrorReply, floatText, type RespReply } from "../../../core/commands/reply.ts";
import type { RespVersion } from "../resp/reply-writer.ts";
import { type Task, waitFor } from "../tasks/task.ts";
import { BIT } from "./bit.ts";
import { CJSON } from "./cjson.ts";
import { CMSGPACK } from "./cmsgpack.ts";
import { withoutUnknownEscapes } from "./escapes.ts";
import { ELEMENT_BYTES, pushField, pushList, pushReply, toReply } from "./lua-replies.ts";
import {
  type LuaLibrary,
  type LuaModules,
  LuaState,
  NUMBER,
  REGISTRY,
  STRING,
  TABLE,
} from "./lua-state.ts";
import { MATH } from "./math.ts";
import { PRELUDE } from "./prelude.ts";
import { STRUCT } from "./struct.ts";
import { isSliceOver, nextSlice } from "../../../net/time-slice.ts";

/** What a script runs against. */
export interface ScriptHost {
  /** Runs a command. An exception or a rejection aborts the script, which cannot catch it. */
  call(args: Uint8Array[], protocol: RespVersion): RespReply | Promise<RespReply>;
  /** Answers `redis.acl_check_cmd`. Returns undefined for an unknown command. */
  isAllowed(args: Uint8Array[]): boolean | undefined;
}

export interface LuaScript {
  readonly sha: string;
  /** The source without its shebang, with one character per byte. */
  readonly code: string;
}

const CHUNK_NAME = "@user_script";
const YIELDED = 1;
/** The positions on the stack of the main thread. */
const GLOBALS = 1;
const ENVIRONMENT = 2;
/** The offsets of fields in `lua_Debug`. */
const SOURCE_OFFSET = 16;
const LINE_OFFSET = 24;
const RANDOM_MAX = 2 ** 31 - 1;
/** The time is checked after each command, and after each piece of a long string. */
const COMMAND_STEPS = 4_096;
const HASHED_PIECE_BYTES = 1024 * 1024;

export class ScriptSandbox {
  readonly #lua: LuaState;
  /** The registry references of the compiled scripts. */
  readonly #compiled = new Map<string, number>();
  #host: ScriptHost | undefined;
  #protocol: RespVersion = 2;
  /** The state of `math.random`, which each run seeds anew. */
  #random: bigint | undefined;
  /** False from the start of a task until its end, and therefore after it was abandoned. */
  #isConsistent = false;

  constructor(modules: LuaModules) {
    this.#lua = new LuaState(modules);
  }

  /** Builds the libraries. It must precede all other tasks. */
  *open(): Task<void> {
    const lua = this.#lua;
    const { c, main } = lua;
    if (!(yield* lua.load(PRELUDE, "=sandbox"))) throw new Error(lua.binary(-1));
    for (const name of ["base", "coroutine", "math", "string", "table"] as const) {
      c[`luaopen_${name}`](main);
    }
    for (const library of [this.#redis(), CJSON, CMSGPACK, STRUCT, BIT, MATH, this.#internals()]) {
      lua.pushLibrary(library);
    }
    const count = lua.top() - 1;
    yield* lua.enter(() => c.lua_callk(main, count, 2, 0, 0));
  }

  get isReusable(): boolean {
    return this.#isConsistent && !this.#lua.isLarge;
  }

  /** Releases the memory that the last compilation or run has counted. */
  end(): void {
    this.#lua.reset();
    this.#host = this.#random = undefined;
  }

  /** Returns the registry reference of the script's function. */
  *compile({ sha, code }: LuaScript): Task<number> {
    const lua = this.#lua;
    lua.c.lua_settop(lua.main, ENVIRONMENT);
    let reference = this.#compiled.get(sha);
    if (reference !== undefined) return reference;
    this.#isConsistent = false;
    const isValid = yield* lua.load(code, CHUNK_NAME);
    this.#isConsistent = true;
    if (!isValid) {
      const problem = fromBinary(lua.binary(-1)).replace(/(near |: )(<\w+>)/g, "$1'$2'");
      throw new CommandFailure(`ERR Error compiling script (new function): ${problem}`);
    }
    this.#compiled.set(sha, (reference = lua.c.luaL_ref(lua.main, REGISTRY)));
    return reference;
  }

  *run(
    script: LuaScript,
    keys: readonly Uint8Array[],
    args: readonly Uint8Array[],
    host: ScriptHost,
  ): Task<RespReply> {
    const lua = this.#lua;
    const reference = yield* this.compile(script);
    this.#host = host;
    this.#protocol = 2;
    this.#isConsistent = false;
    const thread = yield* this.#start(reference, keys, args);
    const status = yield* lua.enter(() => lua.c.lua_resume(thread, 0, 0, lua.out));
    lua.thread = thread;
    const reply =
      status === 0 ? yield* toReply(lua, 1, this.#protocol) : this.#failure(script.sha, status);
    this.#isConsistent = true;
    return reply;
  }

  /** Returns a new coroutine that is ready to run the function. */
  *#start(
    reference: number,
    keys: readonly Uint8Array[],
    args: readonly Uint8Array[],
  ): Task<number> {
    const lua = this.#lua;
    const { c, main } = lua;
    lua.push("KEYS");
    yield* pushList(lua, keys, 2);
    c.lua_rawset(main, GLOBALS);
    lua.push("ARGV");
    yield* pushList(lua, args, 2);
    c.lua_rawset(main, GLOBALS);
    const thread = c.lua_newthread(main);
    lua.get(REGISTRY, reference);
    // The previous run may have assigned to `_ENV`, which is the function's only upvalue.
    c.lua_pushvalue(main, ENVIRONMENT);
    c.lua_setupvalue(main, -2, 1);
    c.lua_xmove(main, thread, 1);
    return thread;
  }

  #failure(sha: string, status: number): ErrorReply {
    const lua = this.#lua;
    const line = this.#line();
    // A coroutine that has failed may have no room left on its stack.
    if (status !== YIELDED) lua.c.lua_xmove(lua.thread, lua.main, 1);
    lua.thread = lua.main;
    let text = "ERR unknown error";
    if (status === YIELDED) text = "ERR attempt to yield across metamethod/C-call boundary";
    else if (lua.type(-1) !== TABLE) {
      lua.c.luaL_tolstring(lua.main, -1, 0);
      text = `ERR ${reword(lua.text(-1)).replace(/^sandbox:\d+/, `user_script:${line}`)}`;
    } else if (lua.get(lua.top(), "err") === STRING) text = lua.text(-1);
    return new ErrorReply(`${text} script: ${sha}, on ${CHUNK_NAME}:${line}.`);
  }

  /** Returns the current line of the innermost function that belongs to the script. */
  #line(): number {
    const lua = this.#lua;
    const { c, heap, thread } = lua;
    const frame = lua.cString("Sl") + 8;
    for (let level = 0; c.lua_getstack(thread, level, frame) !== 0; level++) {
      c.lua_getinfo(thread, lua.out, frame);
      const source = heap.readUInt32LE(frame + SOURCE_OFFSET);
      const name = heap.toString("latin1", source, source + CHUNK_NAME.length);
      if (name === CHUNK_NAME) return heap.readInt32LE(frame + LINE_OFFSET);
    }
    return 1;
  }

  *#call(count: number, raises: boolean): Task<number> {
    const lua = this.#lua;
    const args = yield* commandOf(lua, count);
    let reply: RespReply | Promise<RespReply>;
    try {
      reply = args instanceof ErrorReply ? args : this.#host!.call(args, this.#protocol);
      if (reply instanceof Promise) reply = yield* waitFor(reply);
    } catch (error) {
      // Conflicts abort many runs. At the start of a library function, that damages no state.
      this.#isConsistent = true;
      throw error;
    }
    lua.addSteps(COMMAND_STEPS);
    yield* pushReply(lua, reply, this.#protocol);
    return raises && reply instanceof ErrorReply ? lua.raise() : 1;
  }

  *#mayCall(count: number): Task<number> {
    const lua = this.#lua;
    const args = yield* commandOf(lua, count);
    if (args instanceof ErrorReply) {
      pushField(lua, "err", args.text);
      return lua.raise();
    }
    const isAllowed = this.#host!.isAllowed(args);
    lua.push(isAllowed ?? refuse(lua, "Invalid command passed to redis.acl_check_cmd()"));
    return 1;
  }

  #redis(): LuaLibrary {
    return {
      call: (_, count) => this.#call(count, true),
      pcall: (_, count) => this.#call(count, false),
      acl_check_cmd: (_, count) => this.#mayCall(count),
      setresp: (lua, count) => {
        if (count !== 1) refuse(lua, "redis.setresp() requires one argument.");
        const protocol = lua.optionalNumber(1);
        if (protocol !== 2 && protocol !== 3) refuse(lua, "RESP version must be 2 or 3.");
        this.#protocol = protocol;
        return 0;
      },
      ...STATELESS,
    };
  }

  /** The functions that only the prelude sees. */
  #internals(): LuaLibrary {
    return {
      *translate(lua) {
        lua.push(yield* withoutUnknownEscapes(lua.binary(1), () => lua.mustPause()));
        return 1;
      },
      null: (lua) => {
        lua.c.lua_pushlightuserdata(lua.thread, 0);
        return 1;
      },
      version: (lua) => {
        lua.push(REDIS_VERSION);
        lua.push(REDIS_VERSION.split(".").reduce((sum, part) => sum * 256 + Number(part), 0));
        return 2;
      },
      // Redis uses the generator of `lrand48`. Its output reveals its seed, which must
      // therefore say nothing about other random numbers of this process.
      random: (lua, count) => {
        this.#random ??= seeded(secureRandom() * 2 ** 32);
        this.#random = BigInt.asUintN(48, this.#random * 0x5_deec_e66dn + 11n);
        const fraction = (Number(this.#random >> 17n) % RANDOM_MAX) / RANDOM_MAX;
        const low = count === 2 ? Math.trunc(lua.numberArgument(1)) : 1;
        const high = count === 0 ? 1 : Math.trunc(lua.numberArgument(count));
        if (low > high) lua.failArgument(count, "interval is empty");
        lua.push(count === 0 ? fraction : Math.floor(fraction * (high - low + 1)) + low);
        return 1;
      },
      randomseed: (lua) => {
        this.#random = seeded(lua.numberArgument(1));
        return 0;
      },
    };
  }
}

const STATELESS: LuaLibrary = {
  error_reply(lua, count) {
    if (count !== 1 || lua.type(1) !== STRING) return wrongArguments(lua);
    const text = lua.binary(1).replace(/^-/, "");
    pushField(lua, "err", text.includes(" ") ? text : `ERR ${text}`);
    return 1;
  },
  status_reply(lua, count) {
    if (count !== 1 || lua.type(1) !== STRING) return wrongArguments(lua);
    pushField(lua, "ok", lua.binary(1));
    return 1;
  },
  *sha1hex(lua, count) {
    if (count !== 1) refuse(lua, "wrong number of arguments");
    const input = lua.type(1) === STRING || lua.type(1) === NUMBER ? lua.view(1) : EMPTY_BYTES;
    const hash = createHash("sha1");
    for (let at = 0; at < input.length; at += HASHED_PIECE_BYTES) {
      if (at > 0 && isSliceOver()) yield nextSlice();
      hash.update(input.subarray(at, at + HASHED_PIECE_BYTES));
    }
    lua.push(hash.digest("hex"));
    return 1;
  },
  // The message is dropped, because it may contain stored values.
  log(lua, count) {
    if (count < 2) refuse(lua, "redis.log() requires two arguments or more.");
    if (!lua.isNumber(1)) {
      refuse(lua, "First argument must be a number (log level).");
    }
    if (lua.number(1) < 0 || lua.number(1) > 3) refuse(lua, "Invalid debug level.");
    return 0;
  },
  replicate_commands(lua) {
    lua.push(true);
    return 1;
  },
  set_repl(lua, count) {
    if (count !== 1) refuse(lua, "redis.set_repl() requires one argument.");
    return 0;
  },
};

function seeded(seed: number): bigint {
  return (BigInt(seed >>> 0) << 16n) | 0x330en;
}

function wrongArguments(lua: LuaState): number {
  pushField(lua, "err", "ERR wrong number or type of arguments");
  return 1;
}

function refuse(lua: LuaState, problem: string): never {
  pushField(lua, "err", `ERR ${problem}`);
  return lua.raise();
}

function* commandOf(lua: LuaState, count: number): Task<Uint8Array[] | ErrorReply> {
  if (count === 0) {
    return new ErrorReply("ERR Please specify at least one argument for this redis lib call");
  }
  const args: Uint8Array[] = [];
  lua.spend(count * ELEMENT_BYTES);
  for (let index = 1; index <= count; index++) {
    if (lua.mustPause()) yield nextSlice();
    const type = lua.type(index);
    if (type === STRING) args.push(lua.bytes(index));
    else if (type === NUMBER) args.push(binaryToBytes(numberText(lua.number(index))));
    else return new ErrorReply("ERR Lua redis lib command arguments must be strings or integers");
  }
  return args;
}

/** Formats an argument without the loss of precision of `tostring`. */
function numberText(value: number): string {
  if (Number.isSafeInteger(value)) return String(value);
  return Number.isInteger(value) && Math.abs(value) < 2 ** 63
    ? `${BigInt(value)}`
    : floatText(value);
}

/** Restores the word order of Lua 5.1: "attempt to index local 'x' (a nil value)". */
function reword(message: string): string {
  return message.replace(
    / (a \w+ value) \(((?:local|global|field|upvalue|method) '[\w?]*')\)$/,
    " $2 ($1)",
  );
}
