/**
 * `sequences`: commands that are sent one after the other get the replies of a single server.
 *
 * The checker replays `commandHistory` on the model in `single-server.ts`. The run must meet the
 * conditions of the guarantee in `docs/reference/guarantees.md`.
 *
 *     acknowledged      the reply must be that of the model
 *     failed            the model does not change, so any effect shows in a later reply
 *     outcome unknown   each written key is in doubt: a read must show its old or its new state
 *
 * A batch with checks must conflict if a checked key or range has other contents than at its read,
 * and must not conflict if no command has written it since. A write that changes no contents may do
 * either.
 *
 * A write with an unknown outcome may take effect at any later time, and would be concurrent with
 * the next write. The workload therefore only reads a key that is in doubt. The checker gives up on
 * a key that is written while in doubt or close to its expiry, and after its first violation.
 *
 * Such a write is also concurrent with the earlier writes that its coordinator has missed. This
 * shows only in a put over a counter: the increments are added to the new value.
 */
import type { CheckerFactory, RunView } from "../cluster/checker.ts";
import {
  type Command,
  type CommandEntry,
  keysOf,
  type NamedValue,
  type Period,
  readAll,
  type Reply,
  selectorOf,
  versionedKeyOf,
  writtenKeysOf,
} from "../cluster/commands.ts";
import { BaseChecker } from "./base-checker.ts";
import { type Prediction, SingleServer } from "./single-server.ts";

const HISTORY_SHOWN = 6;

export const sequences: CheckerFactory = (run) => new SequenceChecker(run);

interface VersionedRead {
  /** Undefined if the model could not tell what the read has seen. */
  readonly contents: string | undefined;
  isWritten: boolean;
}

class SequenceChecker extends BaseChecker {
  readonly id = "sequences";
  readonly rule = "Commands that are sent one after the other get the replies of a single server.";
  #server = new SingleServer();
  /** For each key in doubt, the server on which the write with the unknown outcome has run. */
  readonly #alternatives: Map<string, SingleServer> = new Map();
  readonly #abandoned: Set<string> = new Set();
  /** The keys whose last acknowledged change of the value may be an increment. */
  readonly #counters: Set<string> = new Set();
  /** Those of them for which a put is in doubt. */
  readonly #overwrittenCounters: Set<string> = new Set();
  /** For each key and prefix, its last versioned read. */
  readonly #reads: Map<string, VersionedRead> = new Map();

  protected override checkFinalState({ commandHistory }: RunView): void {
    for (const entry of commandHistory) {
      if (entry.status === "info") this.#doubt(entry);
      else if (entry.reply !== undefined) this.#check(entry, entry.reply);
      this.#trackReads(entry);
    }
  }

  #doubt({ command, period }: CommandEntry): void {
    const alternative = new SingleServer(this.#server);
    // The write may run at any later time, so a TTL that it sets may end at any later time.
    const lasting = { fromMs: period.fromMs, toMs: Number.MAX_SAFE_INTEGER };
    const { replies } = predict(alternative, command, lasting, undefined);
    const mayHaveFailed =
      command.kind === "batch" && replies!.some(({ error }) => error !== undefined);
    for (const key of new Set(writtenKeysOf(command))) {
      if (
        mayHaveFailed ||
        this.#alternatives.has(key) ||
        !isPredictable(command, key, alternative)
      ) {
        this.#abandoned.add(key);
      }
      if (command.kind === "put" && this.#counters.has(key)) this.#overwrittenCounters.add(key);
      // A value that has expired already does not limit how long the key can be checked.
      if (this.#server.lookUp(key, period) === undefined) this.#server.values.delete(key);
      this.#alternatives.set(key, alternative);
    }
  }

  #check(entry: CommandEntry, reply: Reply): void {
    const { command, period } = entry;
    if (command.kind === "range") return this.#checkPage(entry, command, reply);
    if (command.kind === "query" && this.#alternatives.has(command.key)) {
      const isWhole = JSON.stringify(command) === JSON.stringify(readAll(command.key));
      if (isWhole) return this.#checkDoubted(entry, command.key, reply);
    }
    if (command.kind === "batch") this.#checkConflict(entry, command.checks ?? [], reply);
    if (reply.error === "CONFLICT") return;
    const server = new SingleServer(this.#server);
    const predicted = predict(server, command, period, reply);
    if (command.kind === "batch" || command.kind === "preview") {
      return this.#checkAtomic(entry, server, predicted.replies!, reply);
    }
    if (command.kind !== "script" || command.commits) {
      this.#server = server;
      this.#trackCounters(command);
    }
    const isKnown = (key: string): boolean => this.#isCertain(key) && !server.ambiguous.has(key);
    for (const key of writtenKeysOf(command)) if (!isKnown(key)) this.#abandoned.add(key);
    const predictions = predicted.replies ?? [predicted];
    const replies = reply.replies ?? [reply];
    for (const [at, key] of keysOf(command).entries()) {
      if (!isKnown(key)) continue;
      this.checked++;
      if (matches(replies[at], predictions[at]!)) continue;
      this.#report(entry, key, replies[at], predictions[at]);
    }
  }

  /** The first command that fails ends a batch or a preview, which then has no effect. */
  #checkAtomic(
    entry: CommandEntry,
    server: SingleServer,
    predictions: readonly Prediction[],
    reply: Reply,
  ): void {
    const { command } = entry;
    const keys = keysOf(command);
    if (command.kind === "batch" && reply.error === undefined) {
      this.#server = server;
      this.#trackCounters(command);
    }
    const isKnown = (key: string): boolean => this.#isCertain(key) && !server.ambiguous.has(key);
    for (const key of writtenKeysOf(command)) if (!isKnown(key)) this.#abandoned.add(key);
    const failure = predictions.find(({ error }) => error !== undefined);
    if (failure !== undefined || reply.error !== undefined || command.kind === "preview") {
      if (!keys.every(isKnown)) return;
      this.checked++;
      const expected = failure ?? predictions.at(-1)!;
      if (!matches(reply, expected)) this.#report(entry, keys[0]!, reply, expected);
      return;
    }
    for (const [at, key] of keys.entries()) {
      if (!isKnown(key)) continue;
      this.checked++;
      const expected = { existed: predictions[at]!.existed ?? false };
      if (!matches(reply.replies![at], expected)) {
        this.#report(entry, key, reply.replies![at], expected);
      }
    }
  }

  #checkConflict(entry: CommandEntry, checks: readonly string[], reply: Reply): void {
    let mayConflict = false;
    for (const name of checks) {
      const { contents, isWritten } = this.#reads.get(name)!;
      const current = this.#contentsOf(name, entry.period);
      const isKnown = contents !== undefined && current !== undefined;
      mayConflict ||= !isKnown || isWritten || contents !== current;
      if (!isKnown || contents === current) continue;
      this.checked++;
      if (reply.error !== "CONFLICT") this.#report(entry, name, reply, { error: "CONFLICT" });
    }
    if (mayConflict || checks.length === 0) return;
    this.checked++;
    if (reply.error === "CONFLICT") this.#report(entry, checks[0]!, reply, "no conflict");
  }

  #trackReads({ command, status, reply, period }: CommandEntry): void {
    const isApplied = status !== "fail" && reply?.error !== "CONFLICT";
    for (const key of isApplied ? writtenKeysOf(command) : []) {
      for (const [name, read] of this.#reads) read.isWritten ||= covers(name, key);
    }
    const name = reply && versionedKeyOf(command, reply);
    if (name === undefined) return;
    this.#reads.set(name, { contents: this.#contentsOf(name, period), isWritten: false });
  }

  /** Describes a key, or all keys with a prefix. Returns undefined if one of them is uncertain. */
  #contentsOf(name: string, period: Period): string | undefined {
    const server = new SingleServer(this.#server);
    const uncertain = [...this.#alternatives.keys(), ...this.#abandoned];
    const keys = [...server.values.keys()].filter((key) => covers(name, key)).toSorted();
    const contents = keys.flatMap((key) => {
      const value = server.lookUp(key, period);
      return value === undefined ? [] : [[key, value.type, value.parts]];
    });
    const isUncertain = server.ambiguous.size > 0 || uncertain.some((key) => covers(name, key));
    return isUncertain ? undefined : JSON.stringify(contents);
  }

  #trackCounters(command: Command): void {
    if ("commands" in command) for (const each of command.commands) this.#trackCounters(each);
    else if (command.kind === "put" || command.kind === "delete") {
      this.#counters.delete(command.key);
    } else if (command.kind === "mutate" && command.steps.some(({ kind }) => kind === "add")) {
      this.#counters.add(command.key);
    }
  }

  /**
   * A large collection is removed in several writes and repaired row by row, so each of its parts
   * may be in the old or the new state. A text has only one part.
   */
  #checkDoubted(entry: CommandEntry, key: string, reply: Reply): void {
    const states = [this.#server, this.#alternatives.get(key)!].map(({ values }) =>
      values.get(key),
    );
    const mayHaveExpired = states.some(
      (state) => state && state.expiry.fromMs <= entry.period.toMs,
    );
    if (mayHaveExpired || this.#abandoned.has(key)) return;
    this.checked++;
    const [before, after] = states.map((state) => (state?.parts ?? []).map(String));
    const seen = (reply.parts ?? []).map(String);
    const isRewritten = states.every((state) => state?.type === "text") && seen.length !== 1;
    const isSum = this.#overwrittenCounters.has(key) && /^,-?[\d.]+$/.test(seen.join());
    const isInvented = !isSum && seen.some((part) => ![...before!, ...after!].includes(part));
    const isLost = before!.some((part) => after!.includes(part) && !seen.includes(part));
    const isUnrelated = !this.#isRewrittenInPlace(key) && isLost;
    if (isRewritten || isInvented || isUnrelated) this.#report(entry, key, seen, { before, after });
  }

  /** Whether the write in doubt removes all parts first, and may add some of them again. */
  #isRewrittenInPlace(key: string): boolean {
    const [before, after] = [this.#server, this.#alternatives.get(key)!].map(({ values }) => {
      return values.get(key)?.parts ?? [];
    });
    const texts = after!.map(String);
    return before!.some((part) => texts.includes(String(part)) && !after!.includes(part));
  }

  #checkPage(entry: CommandEntry, range: Command & { kind: "range" }, reply: Reply): void {
    const { key: prefix, reverse, limit } = range;
    const { parts = [], lastKey } = reply;
    const server = new SingleServer(this.#server);
    const keys = [...server.values.keys()]
      .filter((key) => covers(prefix, key))
      .filter((key) => lastKey === undefined || (reverse ? key >= lastKey : key <= lastKey))
      .toSorted();
    const stored = (reverse ? keys.toReversed() : keys).flatMap((key): NamedValue[] => {
      return server.lookUp(key, entry.period)?.parts.map(([, text]) => [key, text]) ?? [];
    });
    const isKnown = ([key]: NamedValue): boolean =>
      this.#isCertain(key) && !server.ambiguous.has(key);
    const [expected, seen] = [stored.filter(isKnown), parts.filter(isKnown)];
    this.checked++;
    if (seen.length <= limit && JSON.stringify(seen) === JSON.stringify(expected)) return;
    const differing = [...seen, ...expected].find((part) => {
      return [seen, expected].some((list) => !list.map(String).includes(String(part)));
    });
    this.#report(entry, differing?.[0] ?? prefix, seen, expected);
  }

  #isCertain(key: string): boolean {
    return !this.#alternatives.has(key) && !this.#abandoned.has(key);
  }

  #report(entry: CommandEntry, key: string, seen: unknown, expected: unknown): void {
    this.#abandoned.add(key);
    const { commandHistory } = this.run;
    const writes = commandHistory
      .slice(0, commandHistory.indexOf(entry))
      .filter(({ command }) => writtenKeysOf(command).includes(key))
      .slice(-HISTORY_SHOWN)
      .map((each) => `\n    ${describe(each, key)}`);
    this.violations.push(
      `the reply for ${key} was ${show(seen ?? null)}, but a single server returns ` +
        `${show(expected)}. The command was ${describe(entry, key)}, ` +
        `and the last writes were:${writes.join("")}`,
    );
  }
}

/**
 * Whether the model knows the key's state after a write with an unknown outcome. In a script, a
 * later write may depend on a random sample, or on whether the key had expired when the script ran.
 */
function isPredictable(command: Command, key: string, { ambiguous }: SingleServer): boolean {
  if (!("commands" in command)) return true;
  const writes = command.commands.filter((each) => writtenKeysOf(each).includes(key));
  const isSample = (each: Command): boolean =>
    each.kind === "mutate" && selectorOf(each)?.kind === "sample";
  return writes.length === 1 || !(ambiguous.has(key) || writes.some(isSample));
}

/** Whether `name` is the key, or a tuple with which the key starts. */
function covers(name: string, key: string): boolean {
  return key === name || (name.startsWith("[") && key.startsWith(`${name.slice(0, -1)},`));
}

function predict(
  server: SingleServer,
  command: Command,
  now: Period,
  reply: Reply | undefined,
): Prediction {
  if (command.kind === "range") return {};
  if (!("commands" in command)) return server.run(command, now, reply?.parts);
  const sampledAt = (at: number): Reply["parts"] => {
    if (command.kind !== "preview") return reply?.replies?.[at]?.parts;
    return at === command.commands.length - 1 ? reply?.parts : undefined;
  };
  return { replies: command.commands.map((each, at) => server.run(each, now, sampledAt(at))) };
}

function matches(reply: Reply | undefined, { expiry, ...fields }: Prediction): boolean {
  if (reply === undefined || reply.error !== fields.error) return false;
  const { expiresAtMs = Number.NaN } = reply;
  if (expiry && !(expiresAtMs >= expiry.fromMs && expiresAtMs <= expiry.toMs)) return false;
  return Object.entries(fields).every(([name, value]) => {
    return JSON.stringify(reply[name as keyof Reply]) === JSON.stringify(value);
  });
}

/** Describes a command. Of a batch or script, it shows only what concerns the key. */
function describe({ command, node, status, period }: CommandEntry, key: string): string {
  const shown =
    "commands" in command
      ? { ...command, commands: command.commands.map((each) => (each.key === key ? each : "…")) }
      : command;
  return `${show(shown)} through ${node} at ${period.fromMs} (${status})`;
}

function show(value: unknown): string {
  const text = JSON.stringify(value, (_, each: unknown) => (each === Infinity ? "never" : each));
  return text.replaceAll(/\\?"/g, "");
}
