/**
 * One WebAssembly instance with one Lua state, its limits, and access to its stack. The instance
 * has no imports for files, the clock or the environment.
 *
 * Everything that can take long is a task. `enter` turns a call of the interpreter into one, and
 * suspends it when the time slice is over (`suspendable-code.ts`). A function that Lua calls may be
 * a task too. While it waits, the interpreter is suspended around it.
 *
 * Lua cannot catch a JavaScript exception. One that passes through the interpreter ends the script.
 */
import { decodeBinaryString } from "../../../core/base/bytes.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import type { Task } from "../tasks/task.ts";
import { withoutUnknownEscapes } from "./escapes.ts";
import { readLuaBinary } from "./lua-binary.ts";
import { FRAMES_END_AT, hex, SUSPENDED_AT } from "./suspendable-code.ts";
import { isSliceOver, nextSlice } from "../../../net/time-slice.ts";

/** A script exceeded one of its limits. The message is the text of an error reply. */
export class ScriptLimitError extends CommandFailure {}

const TOO_DEEP = "ERR the script nests too many library calls; nothing was written";

/** Each run can use this much memory, whatever the others do. A larger state is not reused. */
const OWN_BYTES = 8 * 1024 * 1024;
/** The runs that need more share this limit. */
const SHARED_BYTES = 128 * 1024 * 1024;
/** Work outside the metered loops checks the time after this many steps or bytes. */
const STEPS_PER_CHECK = 4_096;
/** The conversion of a numeral cannot be suspended if the host asks for it. */
const NUMERAL_BYTES_MAX = 4_096;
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
  | `lua_${"rotate" | "rawlen" | "checkstack"}`
  | `lua_${"rawget" | "rawset" | "concat" | "error" | "setupvalue" | "getstack" | "getinfo"}`
  | `lua_${"newthread" | "resume" | "callk" | "xmove" | "isnumber"}`
  | `luaL_${"newstate" | "loadbufferx" | "where" | "argerror" | "tolstring" | "ref"}`
  | `luaopen_${"base" | "coroutine" | "math" | "string" | "table"}`
  | ("malloc" | "free" | "stackSave" | "stackRestore" | "setThrew")
  | (`emscripten_stack_${"init" | "get_base" | "get_end"}` | "__wasm_call_ctors");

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
export type LuaLibrary = Readonly<Record<string, LuaFunction>>;
type LuaFunction = (lua: LuaState, count: number) => number | Task<number>;

export interface LuaModules {
  readonly interpreter: object;
  readonly callbacks: object;
}

/** Only WebAssembly functions can be C function pointers. This module exports its import `a`. */
const CALLBACKS = hex("0061736d01000000 0106 0160017f017f 0206 010001610000 0705 0101610000");

export async function loadLuaModules(): Promise<LuaModules> {
  return {
    interpreter: new WebAssembly.Module(await readLuaBinary()),
    callbacks: new WebAssembly.Module(CALLBACKS),
  };
}

/** The exception with which the interpreter unwinds for a Lua error or a yield. */
const LONG_JUMP = new Error("longjmp");

/** The exception with which a library function leaves, so that its Lua error can be raised. */
const RAISE = new Error("raise");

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
  readonly #scratch: number;
  readonly #dispatch: number;
  readonly #functions: LuaFunction[] = [];
  /** The tasks of the suspended library functions. The outermost is last. */
  #suspended: Task<number>[] = [];
  /** What the suspended interpreter waits for. */
  #waiting: Promise<void> = Promise.resolve();
  /** False while the host has called the interpreter directly, and expects a result. */
  #canSuspend = false;
  /** The call that raises the error of the library function that has thrown `RAISE`. */
  #raise: (() => number) | undefined = undefined;
  #steps = 0;
  #spentBytes = 0;

  constructor({ interpreter, callbacks }: LuaModules) {
    const imports = new Proxy(this.#imports(), { get: (all, name: string) => all[name] ?? deny });
    const instance = new WebAssembly.Instance(interpreter, {
      env: imports,
      wasi_snapshot_preview1: imports,
    });
    const c = { ...instance.exports } as unknown as LuaApi;
    const a = (thread: number): number => this.#callFunction(thread);
    const { exports } = new WebAssembly.Instance(callbacks, { "": { a } });
    this.#dispatch = c.__indirect_function_table.grow(1, exports["a"]);
    this.c = c;
    this.heap = Buffer.from(c.memory.buffer);
    c.emscripten_stack_init();
    c.__wasm_call_ctors();
    this.out = c.malloc(256);
    this.#scratch = c.malloc(SCRATCH_BYTES);
    this.main = this.thread = c.luaL_newstate();
    this.reset();
  }

  #imports(): Record<string, (...args: number[]) => unknown> {
    return {
      // This is the first import, which metered loops call.
      abort: () => this.#onMeter(),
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
        const canSuspend = this.#canSuspend;
        try {
          this.c.__indirect_function_table.get(pointer)(thread, data);
        } catch (error) {
          if (error !== LONG_JUMP) throw error;
          this.c.stackRestore(stack);
          this.c.setThrew(1, 0);
        }
        this.#canSuspend = canSuspend;
      },
    };
  }

  /** Memory never shrinks, so a state that has grown large is not worth keeping. */
  get isLarge(): boolean {
    return this.heap.length > OWN_BYTES;
  }

  /** Releases the memory that a run has counted, and forgets its unfinished calls. */
  reset(): void {
    const { c, heap } = this;
    largeRuns.delete(this);
    this.#spentBytes = 0;
    this.#suspended = [];
    this.#canSuspend = false;
    this.thread = this.main;
    c.stackRestore(c.emscripten_stack_get_base());
    // The saved frames grow upward from the end of the C stack.
    heap.writeUInt32LE(c.emscripten_stack_get_end(), FRAMES_END_AT);
  }

  /** Calls the interpreter. `call` is repeated after each suspension, and must do nothing else. */
  *enter(call: () => number): Task<number> {
    for (const { thread } = this; ; this.heap[SUSPENDED_AT] = 1) {
      this.#canSuspend = true;
      const result = withinStack(call);
      this.#canSuspend = false;
      this.thread = thread;
      if (this.heap[SUSPENDED_AT] === 0) return result;
      this.heap[SUSPENDED_AT] = 0;
      if (this.heap.readUInt32LE(FRAMES_END_AT) > this.c.stackSave()) {
        throw new ScriptLimitError(TOO_DEEP);
      }
      const waiting = this.#waiting;
      yield waiting;
    }
  }

  #onMeter(): void {
    // The interpreter has been rewound to this call, and may now continue.
    if (this.heap[SUSPENDED_AT] === 1) this.heap[SUSPENDED_AT] = 0;
    else if (!this.#canSuspend) this.addSteps(STEPS_PER_CHECK);
    else if (isSliceOver()) this.#suspend(nextSlice());
  }

  #suspend(until: Promise<void>): void {
    this.#waiting = until;
    this.heap[SUSPENDED_AT] = 1;
  }

  /** Starts or continues a library function. The result is ignored if the function has to wait. */
  #callFunction(thread: number): number {
    const isRewound = this.heap[SUSPENDED_AT] === 1;
    this.heap[SUSPENDED_AT] = 0;
    this.thread = thread;
    this.#canSuspend = false;
    let result: number;
    try {
      const started = isRewound
        ? this.#suspended.pop()!
        : this.mustPause()
          ? this.#startLater()
          : this.#startFunction();
      result = typeof started === "number" ? started : this.#proceed(started);
    } catch (error) {
      if (error !== RAISE) throw error;
      // Raising an error runs the handler of `xpcall`, which can be any Lua code.
      result = this.#proceed(this.enter(this.#raise!));
    }
    this.#canSuspend = true;
    return result;
  }

  #startFunction(): number | Task<number> {
    const count = this.top();
    this.addSteps(count);
    return this.#functions[this.number(REGISTRY - 1)]!(this, count);
  }

  *#startLater(): Task<number> {
    yield nextSlice();
    const started = this.#startFunction();
    return typeof started === "number" ? started : yield* started;
  }

  #proceed(task: Task<number>): number {
    const next = task.next();
    if (next.done === true) return next.value;
    this.#suspended.push(task);
    this.#suspend(next.value);
    return 0;
  }

  /** Counts work that is done outside the metered loops. */
  addSteps(count: number): void {
    this.#steps += count;
  }

  /** Counts one step, and returns whether the task must yield `nextSlice()`. */
  mustPause(): boolean {
    if (++this.#steps < STEPS_PER_CHECK) return false;
    this.#steps = 0;
    return isSliceOver();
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
    this.addSteps(bytes >>> 4);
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

  /** Whether the value is a number or a numeral. */
  isNumber(index: number): boolean {
    const { c, thread } = this;
    const type = this.type(index);
    if (type !== STRING) return type === NUMBER;
    const isShort = Number(c.lua_rawlen(thread, index)) <= NUMERAL_BYTES_MAX;
    return isShort && c.lua_isnumber(thread, index) !== 0;
  }

  numberArgument(index: number): number {
    return this.isNumber(index) ? this.number(index) : this.#failType(index, "number");
  }

  /** Returns 0 for a value that is not a number. */
  optionalNumber(index: number): number {
    return this.isNumber(index) ? this.number(index) : 0;
  }

  #failType(index: number, expected: string): never {
    return this.failArgument(index, `${expected} expected, got ${this.typeName(index)}`);
  }

  /** Returns the address of a string, and writes its length to `out`. */
  #stringArgument(index: number): number {
    return this.c.lua_tolstring(this.thread, index, this.out) || this.#failType(index, "string");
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
    const start = this.#stringArgument(index);
    const length = this.heap.readUInt32LE(this.out);
    this.addSteps(length);
    return this.heap.subarray(start, start + length);
  }

  /** Returns a string with one character per byte. A number is converted in place on the stack. */
  binary(index: number): string {
    const start = this.#stringArgument(index);
    const end = start + this.heap.readUInt32LE(this.out);
    this.addSteps(end - start);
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
      this.addSteps(length >>> 4);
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
    if (this.c.lua_checkstack(this.thread, 8) === 0) this.fail("stack overflow");
  }

  /** Pops a key and a value, and stores them in the table below them. */
  set(): void {
    this.c.lua_rawset(this.thread, -3);
  }

  /** Like `set`, for a table that can be so large that it takes long to grow. */
  setInLarge(): Task<number> {
    const { c, thread } = this;
    return this.enter(() => c.lua_rawset(thread, -3));
  }

  /** Pushes a field of the table at an absolute index, and returns the type of the field. */
  get(table: number, key: string | number): number {
    this.push(key);
    return this.c.lua_rawget(this.thread, table);
  }

  /** Pushes the nil key with which `nextKey` starts. */
  startKeys(): void {
    this.reserve();
    this.push(null);
  }

  /** Replaces a key of the table at an absolute index with the next key, and pushes its value. */
  nextKey(table: number): boolean {
    return this.c.lua_next(this.thread, table) !== 0;
  }

  /** Returns the count and the largest of a table's keys, if all of them are positive integers. */
  *shapeOf(table: number): Task<{ count: number; last: number; isArray: boolean }> {
    const shape = { count: 0, last: 0, isArray: true };
    for (this.startKeys(); this.nextKey(table); this.pop()) {
      if (this.mustPause()) yield nextSlice();
      const key = this.type(-2) === NUMBER ? this.number(-2) : 0;
      shape.count++;
      shape.last = Math.max(shape.last, key);
      shape.isArray &&= key >= 1 && Number.isInteger(key);
    }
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
  *load(text: string, name: string): Task<boolean> {
    const source = yield* withoutUnknownEscapes(text, () => this.mustPause());
    this.push(source);
    const start = this.c.lua_tolstring(this.thread, -1, 0);
    const [chunk, mode] = [this.cString(`t\0${name}`) + 2, this.out];
    const { c, thread } = this;
    const status = yield* this.enter(() =>
      c.luaL_loadbufferx(thread, start, source.length, chunk, mode),
    );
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
    const [{ c, thread }, text] = [this, this.cString(message)];
    this.#raise = () => c.luaL_argerror(thread, index, text);
    throw RAISE;
  }

  /** Raises the value on top of the stack as a Lua error. */
  raise(): never {
    const { c, thread } = this;
    this.#raise = () => c.lua_error(thread);
    throw RAISE;
  }
}

/** The stack of JavaScript can be full shortly before Lua reaches its own limit. */
function withinStack(call: () => number): number {
  try {
    return call();
  } catch (error) {
    const isOverflow = error instanceof RangeError && error.message.includes("call stack");
    throw isOverflow ? new ScriptLimitError(TOO_DEEP) : error;
  }
}

function deny(): never {
  throw new Error("The Lua interpreter attempted a system call.");
}
