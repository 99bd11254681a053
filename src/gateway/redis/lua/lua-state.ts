/**
 * One WebAssembly instance with one Lua state, its limits, and access to its stack. The instance
 * has no imports for files, the clock or the environment.
 *
 * Lua cannot catch a JavaScript exception. One that passes through the interpreter ends the script
 * at once, and leaves the state unusable.
 */
import { decodeBinaryString } from "../../../core/base/bytes.ts";
import { withoutUnknownEscapes } from "./escapes.ts";
import { readLuaBinary } from "./lua-binary.ts";
import { isSliceOver } from "../../../net/time-slice.ts";

/** A script exceeded one of its limits. The message is the text of an error reply. */
export class ScriptLimitError extends Error {
  override readonly name = "ScriptLimitError";
}

/** Each run can use this much memory, whatever the others do. A larger state is not reused. */
const OWN_BYTES = 8 * 1024 * 1024;
/** The runs that need more share this limit. */
const SHARED_BYTES = 128 * 1024 * 1024;
/** A script that cannot be suspended after its time slice is stopped after this much CPU time. */
const OVERRUN_MS_MAX = 500;
/** Work outside the metered loops checks the time after this many steps or bytes. */
const STEPS_PER_CHECK = 4_096;
const COUNT_HOOK = 8;
const PAGE_BYTES = 65_536;
const SCRATCH_BYTES = 4_096;

export const NIL = 0;
export const BOOLEAN = 1;
export const LIGHT_USERDATA = 2;
export const NUMBER = 3;
export const STRING = 4;
export const TABLE = 5;
export const REGISTRY = -1_001_000;

type ApiName =
  | `lua_${"type" | "typename" | "gettop" | "settop" | "pushvalue" | "createtable" | "next"}`
  | `lua_push${"nil" | "boolean" | "number" | "lstring" | "lightuserdata" | "cclosure"}`
  | `lua_to${"boolean" | "numberx" | "lstring"}`
  | `lua_${"rotate" | "sethook"}`
  | `lua_${"rawget" | "rawset" | "concat" | "error" | "setupvalue" | "getstack" | "getinfo"}`
  | `lua_${"newthread" | "resume" | "yieldk" | "isyieldable" | "callk" | "xmove" | "isnumber"}`
  | `luaL_${"newstate" | "loadbufferx" | "where" | "argerror" | "tolstring" | "ref"}`
  | `luaL_check${"stack" | "number" | "lstring"}`
  | `luaopen_${"base" | "coroutine" | "math" | "string" | "table"}`
  | ("malloc" | "free" | "stackSave" | "stackRestore" | "setThrew")
  | ("emscripten_stack_init" | "__wasm_call_ctors");

/** Lua's C API. Pointers are numbers. */
type LuaApi = Readonly<Record<ApiName, (...args: number[]) => number>> & {
  readonly memory: { readonly buffer: ArrayBuffer; grow(pages: number): number };
  readonly __indirect_function_table: {
    get(index: number): (first: number, second: number) => void;
    grow(count: number, value: unknown): number;
  };
};

declare const WebAssembly: {
  Module: new (bytes: Uint8Array) => object;
  Instance: new (module: object, imports: object) => { exports: Record<string, unknown> };
};

/** Functions that Lua can call. Each takes its argument count, and returns its result count. */
export type LuaLibrary = Readonly<Record<string, (lua: LuaState, count: number) => number>>;

export interface LuaModules {
  readonly interpreter: object;
  readonly callbacks: object;
}

/**
 * Only WebAssembly functions can be C function pointers. This module exports its imports `a`, a
 * `lua_CFunction`, `b`, a `lua_KFunction`, and `c`, a `lua_Hook`.
 */
const CALLBACKS =
  "0061736d0100000001120360017f017f60037f7f7f017f60027f7f00021003000161000000016200010001630002" +
  "070d03016100000162000101630002";

export async function loadLuaModules(): Promise<LuaModules> {
  return {
    interpreter: new WebAssembly.Module(await readLuaBinary()),
    callbacks: new WebAssembly.Module(Buffer.from(CALLBACKS, "hex")),
  };
}

/** The exception with which the interpreter unwinds for a Lua error or a yield. */
const LONG_JUMP = new Error("longjmp");

/** The memory of each run that exceeds `OWN_BYTES`. */
const largeRuns = new Map<LuaState, number>();

export class LuaState {
  readonly c: LuaApi;
  readonly main: number;
  /** Space for the values that the C API returns through a pointer. */
  readonly out: number;
  /** The coroutine on whose stack the methods operate. */
  thread: number;
  heap: Buffer;
  /** True while the coroutines yield for a command or for the end of a time slice. */
  isSuspending = false;
  readonly #scratch: number;
  readonly #dispatch: number;
  readonly #continuation: number;
  readonly #hook: number;
  /** The innermost coroutine that is running. */
  #running = 0;
  #hooked = 0;
  readonly #functions: LuaLibrary[string][] = [];
  /** The continuations of the suspended coroutines. The outermost is last. */
  #suspended: (() => number)[] = [];
  #timeMsMax = 0;
  #deadline = Infinity;
  #overrunEndsAt = Infinity;
  #steps = 0;
  #spentBytes = 0;

  constructor({ interpreter, callbacks }: LuaModules) {
    const imports = new Proxy(this.#imports(), { get: (all, name: string) => all[name] ?? deny });
    const instance = new WebAssembly.Instance(interpreter, {
      env: imports,
      wasi_snapshot_preview1: imports,
    });
    const c = { ...instance.exports } as unknown as LuaApi;
    const a = (thread: number): number => {
      this.thread = thread;
      return this.#functions[this.number(REGISTRY - 1)]!(this, c.lua_gettop(thread));
    };
    const b = (thread: number): number => {
      this.thread = thread;
      return this.#suspended.pop()!();
    };
    const hook = (thread: number): void => {
      const isDue = isSliceOver();
      if (isDue && (this.isSuspending || c.lua_isyieldable(thread) === 0)) return;
      c.lua_sethook(thread, 0, 0, 0);
      this.#hooked = 0;
      if (!isDue) return;
      this.isSuspending = true;
      c.lua_yieldk(thread, 0, 0, 0);
    };
    const { exports } = new WebAssembly.Instance(callbacks, { "": { a, b, c: hook } });
    this.#hook = c.__indirect_function_table.grow(1, exports["c"]);
    this.#dispatch = c.__indirect_function_table.grow(1, exports["a"]);
    this.#continuation = c.__indirect_function_table.grow(1, exports["b"]);
    this.c = c;
    this.heap = Buffer.from(c.memory.buffer);
    c.emscripten_stack_init();
    c.__wasm_call_ctors();
    this.out = c.malloc(256);
    this.#scratch = c.malloc(SCRATCH_BYTES);
    this.main = this.thread = this.#running = c.luaL_newstate();
  }

  #imports(): Record<string, (...args: number[]) => unknown> {
    return {
      // This is the first import, which metered loops call.
      abort: () => this.checkTime(),
      // The time only seeds the string hash. With a constant, `pairs` has one order on all nodes.
      emscripten_date_now: () => 0,
      environ_sizes_get: () => 0,
      environ_get: () => 0,
      emscripten_resize_heap: (signed) => {
        const bytes = signed >>> 0;
        this.checkSize(bytes - this.heap.length);
        const target = bytes + Math.min(bytes / 4, OWN_BYTES / 2);
        this.c.memory.grow(Math.ceil((target - this.heap.length) / PAGE_BYTES));
        this.heap = Buffer.from(this.c.memory.buffer);
        return 1;
      },
      _emscripten_throw_longjmp: () => {
        throw LONG_JUMP;
      },
      // The interpreter makes every protected call, and resumes every coroutine, through this.
      invoke_vii: (pointer, thread, data) => {
        const stack = this.c.stackSave();
        const outer = this.#running;
        this.#running = thread;
        try {
          this.c.__indirect_function_table.get(pointer)(thread, data);
        } catch (error) {
          if (error !== LONG_JUMP) throw error;
          this.c.stackRestore(stack);
          this.c.setThrew(1, 0);
        }
        this.#running = outer;
      },
    };
  }

  /** Memory never shrinks, so a state that has grown large is not worth keeping. */
  get isLarge(): boolean {
    return this.heap.length > OWN_BYTES;
  }

  /** Starts the time limit of a run. */
  begin(timeMsMax: number): void {
    this.#timeMsMax = timeMsMax;
    this.#deadline = performance.now() + timeMsMax;
    this.#overrunEndsAt = Infinity;
    this.thread = this.main;
  }

  end(): void {
    largeRuns.delete(this);
    this.#spentBytes = 0;
    this.#suspended = [];
    this.isSuspending = false;
  }

  /** Runs a coroutine until it ends or yields, and returns its status. */
  resume(thread: number): number {
    this.#overrunEndsAt = Infinity;
    this.isSuspending = false;
    this.#hooked = 0;
    const status = this.c.lua_resume(thread, 0, 0, this.out);
    this.thread = thread;
    return status;
  }

  /** Enforces the time limits. After the time slice, the next instruction suspends the script. */
  checkTime(): void {
    const now = performance.now();
    if (now > this.#deadline) {
      throw new ScriptLimitError(`ERR the script exceeded its time limit of ${this.#timeMsMax} ms`);
    }
    if (!isSliceOver(now)) return;
    const { user, system } = process.cpuUsage();
    const cpuMs = (user + system) / 1_000;
    this.#overrunEndsAt = Math.min(this.#overrunEndsAt, cpuMs + OVERRUN_MS_MAX);
    if (cpuMs > this.#overrunEndsAt) {
      throw new ScriptLimitError(
        `ERR the script exceeded its time limit of ${OVERRUN_MS_MAX} ms for one library call`,
      );
    }
    // `lua_sethook` has a metered loop, which may call this method again.
    if (this.#running === this.main || this.#running === this.#hooked) return;
    this.#hooked = this.#running;
    this.c.lua_sethook(this.#running, this.#hook, COUNT_HOOK, 1);
  }

  /** Counts work that is done outside the metered loops. */
  step(count = 1): void {
    if ((this.#steps += count) < STEPS_PER_CHECK) return;
    this.#steps = 0;
    this.checkTime();
  }

  /** Enforces the memory limit, as if the run had allocated this many more bytes. */
  checkSize(bytes: number): void {
    let total = this.heap.length + this.#spentBytes + bytes;
    if (total <= OWN_BYTES) return;
    largeRuns.set(this, total);
    for (const [state, size] of largeRuns) if (state !== this) total += size;
    if (total <= SHARED_BYTES) return;
    const limit = `${SHARED_BYTES / 1024 / 1024} MiB, which concurrent scripts share`;
    throw new ScriptLimitError(`ERR the script exceeded its memory limit of ${limit}`);
  }

  /** Counts memory that the script causes outside the instance, for commands and for its reply. */
  spend(bytes: number): void {
    this.#spentBytes += bytes;
    this.checkSize(0);
    this.step(bytes >>> 4);
  }

  type(index: number): number {
    return this.c.lua_type(this.thread, index);
  }

  typeName(index: number): string {
    const start = this.c.lua_typename(this.thread, this.type(index));
    return this.heap.toString("latin1", start, this.heap.indexOf(0, start));
  }

  top(): number {
    return this.c.lua_gettop(this.thread);
  }

  pop(count = 1): void {
    this.c.lua_settop(this.thread, -count - 1);
  }

  boolean(index: number): boolean {
    return this.c.lua_toboolean(this.thread, index) !== 0;
  }

  number(index: number): number {
    return this.c.lua_tonumberx(this.thread, index, 0);
  }

  numberArgument(index: number): number {
    return this.c.luaL_checknumber(this.thread, index);
  }

  /** Returns a copy of a string. */
  bytes(index: number): Uint8Array {
    const start = this.c.lua_tolstring(this.thread, index, this.out);
    const length = this.heap.readUInt32LE(this.out);
    this.spend(length);
    const { heap } = this;
    const copy = new Uint8Array(length);
    if (length > 64) heap.copy(copy, 0, start, start + length);
    else for (let i = 0; i < length; i++) copy[i] = heap[start + i]!;
    return copy;
  }

  /** Returns a string without copying it. The view is valid until Lua next allocates memory. */
  view(index: number): Uint8Array {
    const start = this.c.luaL_checklstring(this.thread, index, this.out);
    const length = this.heap.readUInt32LE(this.out);
    this.step(length);
    return this.heap.subarray(start, start + length);
  }

  /** Returns a string with one character per byte. A number is converted in place on the stack. */
  binary(index: number): string {
    const start = this.c.luaL_checklstring(this.thread, index, this.out);
    const end = start + this.heap.readUInt32LE(this.out);
    this.step(end - start);
    if (end - start > 16) return this.heap.toString("latin1", start, end);
    return decodeBinaryString(this.heap, start, end);
  }

  /** Returns a string as text for a reply. */
  text(index: number): string {
    const bytes = this.view(index);
    // Decoding and encoding the text makes several copies.
    this.spend(16 * bytes.length);
    return Buffer.from(bytes).toString();
  }

  /** Pushes a scalar. A string has one character per byte. */
  push(value: Uint8Array | string | number | boolean | null): void {
    const { c, thread } = this;
    if (typeof value === "number") c.lua_pushnumber(thread, value);
    else if (typeof value === "boolean") c.lua_pushboolean(thread, Number(value));
    else if (value === null) c.lua_pushnil(thread);
    else {
      const { length } = value;
      const start = length > SCRATCH_BYTES ? c.malloc(length) : this.#scratch;
      const { heap } = this;
      if (typeof value !== "string") {
        if (length > 32) heap.set(value, start);
        else for (let i = 0; i < length; i++) heap[start + i] = value[i]!;
      } else if (length > 32) heap.write(value, start, "latin1");
      else for (let i = 0; i < length; i++) heap[start + i] = value.charCodeAt(i);
      c.lua_pushlstring(thread, start, length);
      if (length > SCRATCH_BYTES) c.free(start);
    }
  }

  /** Pushes a new table, and makes room on the stack to fill it. */
  pushTable(elements = 0, fields = 0): void {
    this.reserve();
    this.c.lua_createtable(this.thread, elements, fields);
  }

  reserve(): void {
    this.c.luaL_checkstack(this.thread, 8, 0);
  }

  /** Pops a key and a value, and stores them in the table below them. */
  set(): void {
    this.c.lua_rawset(this.thread, -3);
  }

  /** Pushes a field of the table at an absolute index, and returns the type of the field. */
  get(table: number, key: string | number): number {
    this.push(key);
    return this.c.lua_rawget(this.thread, table);
  }

  /** Visits the table at an absolute index, with each key at -2 and its value at -1. */
  forEach(table: number, visit: () => void): void {
    this.reserve();
    for (this.push(null); this.c.lua_next(this.thread, table) !== 0; this.pop()) visit();
  }

  /** Returns the count and the largest of a table's keys, if all of them are positive integers. */
  shapeOf(table: number): { count: number; last: number; isArray: boolean } {
    const shape = { count: 0, last: 0, isArray: true };
    this.forEach(table, () => {
      const key = this.type(-2) === NUMBER ? this.number(-2) : 0;
      shape.count++;
      shape.last = Math.max(shape.last, key);
      shape.isArray &&= key >= 1 && Number.isInteger(key);
    });
    return shape;
  }

  pushLibrary(library: LuaLibrary): void {
    this.pushTable();
    for (const [name, implementation] of Object.entries(library)) {
      this.push(name);
      this.push(this.#functions.push(implementation) - 1);
      this.c.lua_pushcclosure(this.thread, this.#dispatch, 1);
      this.set();
    }
  }

  /** Compiles source text. Pushes the function and returns true, or pushes an error message. */
  load(text: string, name: string): boolean {
    const source = withoutUnknownEscapes(text, () => this.step());
    this.push(source);
    const start = this.c.lua_tolstring(this.thread, -1, 0);
    const [chunk, mode] = [this.cString(`t\0${name}`) + 2, this.out];
    const status = this.c.luaL_loadbufferx(this.thread, start, source.length, chunk, mode);
    this.c.lua_rotate(this.thread, -2, 1);
    this.pop();
    return status === 0;
  }

  /** Writes a short C string to `out`, and returns its address. */
  cString(text: string): number {
    this.heap.write(`${text}\0`, this.out, "latin1");
    return this.out;
  }

  /** Raises a Lua error with the position of the caller. */
  fail(message: string): never {
    this.c.luaL_where(this.thread, 1);
    this.push(message);
    this.c.lua_concat(this.thread, 2);
    return this.raise();
  }

  failArgument(index: number, message: string): never {
    return this.c.luaL_argerror(this.thread, index, this.cString(message)) as never;
  }

  /** Raises the value on top of the stack as a Lua error. */
  raise(): never {
    return this.c.lua_error(this.thread) as never;
  }

  /** Suspends the coroutine. When it is resumed, `onResume` completes the current function. */
  yield(onResume: () => number): never {
    this.#suspended.push(onResume);
    this.isSuspending = true;
    return this.c.lua_yieldk(this.thread, 0, 0, this.#continuation) as never;
  }
}

function deny(): never {
  throw new Error("The Lua interpreter attempted a system call.");
}
