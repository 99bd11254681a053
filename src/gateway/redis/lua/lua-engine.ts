/**
 * Caches Lua scripts and runs them. Each run has a sandbox to itself, so runs can interleave and
 * have separate limits. Sandboxes are reused.
 */
import { bytesToBinary, fromBinary } from "../../../core/base/utf8.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import { ErrorReply, type RespReply } from "../../../core/commands/reply.ts";
import { loadLuaModules, type LuaModules, ScriptLimitError } from "./lua-state.ts";
import { type LuaScript, type ScriptHost, ScriptSandbox } from "./script-sandbox.ts";
import { isSliceOver, nextSlice } from "../../../net/time-slice.ts";

export { type ScriptHost, ScriptLimitError };

const NO_SCRIPT = new ErrorReply("NOSCRIPT No matching script. Please use EVAL.");

/** Further runs wait for a sandbox. */
const CONCURRENT_RUNS_MAX = 16;
const CACHE_BYTES_MAX = 32 * 1024 * 1024;
/** The memory that a cached script needs in addition to its source. */
const ENTRY_BYTES = 1_024;
const FLAGS = ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];

/** Exercises each patch of the interpreter that concerns numbers. */
const SELF_TEST = `return 10 / 2 .. " " .. 0x100000000 * "4294967296" .. " " .. tonumber("inf") ..
  string.format(" %d", 3.7)`;

interface CachedScript extends LuaScript {
  readonly flags: readonly string[] | undefined;
}

let loaded: Promise<LuaEngine> | undefined;

/** Returns the engine of this process, and loads the interpreter on the first call. */
export function loadLuaEngine(): Promise<LuaEngine> {
  return (loaded ??= loadLuaModules().then(async (modules) => {
    const host = { call: () => null, isAllowed: () => false, timeMsMax: Infinity };
    const reply = await new ScriptSandbox(modules).run({ sha: "", code: SELF_TEST }, [], [], host);
    if (reply instanceof Uint8Array && bytesToBinary(reply) === "5 1.844674407371e+19 inf 3") {
      return new LuaEngine(modules);
    }
    throw new Error("The Lua interpreter failed its self-test.");
  }));
}

export class LuaEngine {
  readonly #modules: LuaModules;
  /** The least recently used script is first. */
  readonly #scripts = new Map<string, CachedScript>();
  #cachedBytes = 0;
  readonly #idle: ScriptSandbox[] = [];
  readonly #waiting: (() => void)[] = [];
  #running = 0;

  constructor(modules: LuaModules) {
    this.#modules = modules;
  }

  /** Checks and caches a script. Throws a `CommandFailure` if it is not valid. */
  compile(sha: string, source: Uint8Array): void {
    if (this.#use(sha) !== undefined) return;
    const text = Buffer.from(source).toString("latin1");
    const shebang = text.startsWith("#!") ? text.slice(0, text.indexOf("\n") + 1) : undefined;
    const flags = shebang === undefined ? undefined : parseShebang(fromBinary(shebang));
    const code = shebang === undefined ? text : text.slice(shebang.length - 1);
    const script = { sha, code, flags };
    const sandbox = this.#take();
    try {
      sandbox.compile(script, Infinity);
    } catch (error) {
      throw error instanceof ScriptLimitError ? new CommandFailure(error.message) : error;
    } finally {
      this.#release(sandbox);
    }
    this.#cachedBytes += sizeOf(script);
    for (const oldest of this.#scripts.values()) {
      if (this.#cachedBytes <= CACHE_BYTES_MAX) break;
      this.#scripts.delete(oldest.sha);
      this.#cachedBytes -= sizeOf(oldest);
    }
    this.#scripts.set(sha, script);
  }

  has(sha: string): boolean {
    return this.#scripts.has(sha);
  }

  /** Returns the flags in the script's shebang, such as `no-writes`, if it has a shebang. */
  flagsOf(sha: string): readonly string[] | undefined {
    return this.#scripts.get(sha)?.flags;
  }

  /**
   * Resolves to the script's reply, which is an `ErrorReply` if it failed or is not cached. Rejects
   * with a `ScriptLimitError`, or with the error that `host.call` threw.
   */
  async run(
    sha: string,
    keys: readonly Uint8Array[],
    args: readonly Uint8Array[],
    host: ScriptHost,
  ): Promise<RespReply> {
    const script = this.#use(sha);
    if (script === undefined) return NO_SCRIPT;
    const queuedAt = performance.now();
    const mustWait = this.#running === CONCURRENT_RUNS_MAX;
    if (!mustWait) this.#running++;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    let sandbox: ScriptSandbox | undefined;
    try {
      // Without this limit, runs whose transactions have timed out would pile up.
      const waitMsMax = 2 * host.timeMsMax;
      if (mustWait && performance.now() > queuedAt + waitMsMax) {
        throw new ScriptLimitError(
          `ERR the script waited more than ${waitMsMax} ms for other scripts; nothing was ` +
            "written, so try again later",
        );
      }
      if (isSliceOver()) await nextSlice();
      sandbox = this.#take();
      return await sandbox.run(script, keys, args, host);
    } finally {
      if (sandbox !== undefined) this.#release(sandbox);
      const next = this.#waiting.shift();
      if (next === undefined) this.#running--;
      else next();
    }
  }

  #use(sha: string): CachedScript | undefined {
    const script = this.#scripts.get(sha);
    if (script !== undefined && this.#scripts.delete(sha)) this.#scripts.set(sha, script);
    return script;
  }

  #take(): ScriptSandbox {
    return this.#idle.pop() ?? new ScriptSandbox(this.#modules);
  }

  #release(sandbox: ScriptSandbox): void {
    sandbox.end();
    if (sandbox.isReusable) this.#idle.push(sandbox);
  }
}

function sizeOf({ code }: CachedScript): number {
  return code.length + ENTRY_BYTES;
}

function parseShebang(line: string): string[] {
  if (line === "") throw new CommandFailure("ERR Invalid script shebang");
  const [engine, ...options] = line.trim().split(/\s+/);
  if (engine !== "#!lua") {
    throw new CommandFailure(`ERR Unexpected engine in script shebang: ${engine}`);
  }
  return options.flatMap((option) => {
    if (!option.startsWith("flags=")) {
      throw new CommandFailure(`ERR Unknown lua shebang option: ${option}`);
    }
    const flags = option === "flags=" ? [] : option.slice("flags=".length).split(",");
    const unknown = flags.find((flag) => !FLAGS.includes(flag));
    if (unknown === undefined) return flags;
    throw new CommandFailure(`ERR Unexpected flag in script shebang: ${unknown}`);
  });
}
