/**
 * Caches Lua scripts and runs them. Each run has a sandbox to itself, so runs can interleave and
 * have separate limits. Sandboxes are reused.
 */
import { bytesToBinary, fromBinary } from "../../../core/base/utf8.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import { ErrorReply, type RespReply } from "../../../core/commands/reply.ts";
import { runTask, type Task } from "../tasks/task.ts";
import type { TimeLimit } from "../tasks/time-limit.ts";
import { loadLuaModules, type LuaModules, ScriptLimitError } from "./lua-state.ts";
import { SandboxQueue } from "./sandbox-queue.ts";
import { type LuaScript, type ScriptHost, ScriptSandbox } from "./script-sandbox.ts";
import { currentShare, nextSlice } from "../../../net/time-slice.ts";

export type { ScriptHost };

const NO_SCRIPT = new ErrorReply("NOSCRIPT No matching script. Please use EVAL.");

export type ScriptLimit = Pick<TimeLimit, keyof TimeLimit>;

const CACHE_BYTES_MAX = 32 * 1024 * 1024;
/** The memory that a cached script needs in addition to its source. */
const ENTRY_BYTES = 1_024;
const FLAGS = [
  "no-writes",
  "allow-oom",
  "allow-stale",
  "no-cluster",
  "allow-cross-slot-keys",
  "allow-key-locking",
];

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
    const host = { call: () => null, isAllowed: () => false };
    const sandbox = new ScriptSandbox(modules);
    await runTask(sandbox.open());
    const reply = await runTask(sandbox.run({ sha: "", code: SELF_TEST }, [], [], host));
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
  /** Long runs have their own queue, so they delay no short one. */
  readonly #shortRuns: SandboxQueue = new SandboxQueue();
  readonly #longRuns: SandboxQueue = new SandboxQueue();

  constructor(modules: LuaModules) {
    this.#modules = modules;
  }

  /** Checks and caches a script. Rejects with a `CommandFailure` if it is not valid. */
  async compile(
    sha: string,
    source: Uint8Array,
    limit: ScriptLimit,
    token?: string,
  ): Promise<void> {
    if (this.#use(sha) !== undefined) return;
    const text = Buffer.from(source).toString("latin1");
    const shebang = text.startsWith("#!") ? text.slice(0, text.indexOf("\n") + 1) : undefined;
    const flags = shebang === undefined ? undefined : parseShebang(fromBinary(shebang));
    const code = shebang === undefined ? text : text.slice(shebang.length - 1);
    const script = { sha, code, flags };
    await this.#inSandbox(limit, token, (sandbox) => sandbox.compile(script));
    // Another compilation of the script may have ended meanwhile.
    if (this.has(sha)) return;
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
   * with the error of a limit, or with the error that `host.call` threw.
   */
  run(
    sha: string,
    keys: readonly Uint8Array[],
    args: readonly Uint8Array[],
    host: ScriptHost,
    limit: ScriptLimit,
    token?: string,
  ): Promise<RespReply> {
    const script = this.#use(sha);
    if (script === undefined) return Promise.resolve(NO_SCRIPT);
    return this.#inSandbox(limit, token, (sandbox) => sandbox.run(script, keys, args, host));
  }

  async #inSandbox<Result>(
    limit: ScriptLimit,
    token: string | undefined,
    start: (sandbox: ScriptSandbox) => Task<Result>,
  ): Promise<Result> {
    const runs = limit.isLong ? this.#longRuns : this.#shortRuns;
    const share = currentShare();
    const queuedAt = performance.now();
    const turn = runs.enter(token);
    if (turn !== undefined) await turn;
    let sandbox: ScriptSandbox | undefined;
    try {
      // Without this limit, runs whose transactions have timed out would pile up.
      if (turn !== undefined && performance.now() > queuedAt + limit.waitMsMax) {
        throw new ScriptLimitError(
          `ERR the script waited more than ${limit.waitMsMax} ms for other scripts; nothing was ` +
            "written, so try again later",
        );
      }
      if (!share.tryStart()) await nextSlice(share);
      const idle = this.#idle.pop();
      sandbox = idle ?? new ScriptSandbox(this.#modules);
      const task = idle === undefined ? openAnd(sandbox, start) : start(sandbox);
      for (;;) {
        const error = limit.check();
        if (error !== undefined) throw error;
        const next = task.next();
        if (next.done === true) return next.value;
        await next.value;
      }
    } finally {
      sandbox?.end();
      if (sandbox?.isReusable === true) this.#idle.push(sandbox);
      runs.leave(token);
    }
  }

  #use(sha: string): CachedScript | undefined {
    const script = this.#scripts.get(sha);
    if (script !== undefined && this.#scripts.delete(sha)) this.#scripts.set(sha, script);
    return script;
  }
}

function* openAnd<Result>(
  sandbox: ScriptSandbox,
  start: (sandbox: ScriptSandbox) => Task<Result>,
): Task<Result> {
  yield* sandbox.open();
  return yield* start(sandbox);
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
