/**
 * Sends the plain commands of `commands.ts` as requests, with the retry policy of the client
 * library, and records their replies in `Simulation.commandHistory`.
 */
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import { utf8Encode } from "../../core/base/utf8.ts";
import { PARTITION_KEY_PATH } from "../../core/model/buckets/index-definition.ts";
import { AFTER_ALL, encodeEntry, type IndexSpan } from "../../core/model/buckets/index-entry.ts";
import type { Key } from "../../core/model/keys/key.ts";
import {
  type AtomicItem,
  type AtomicCheck,
  decodeAtomicResults,
  decodePreviewResult,
} from "../../core/protocol/atomic-batch.ts";
import { homeKeyOf, partsOf } from "../../core/protocol/batch-parts.ts";
import { decodeRangeResult, RANGE_END } from "../../core/protocol/range.ts";
import {
  type ClientRequest,
  clientRequest,
  type ClientRequestInit,
} from "../../core/protocol/requests.ts";
import { laterOutcomesOf } from "../../core/protocol/run.ts";
import type { CallOutcome } from "../../core/retry/call-outcome.ts";
import type { Client } from "./client.ts";
import { type Caller, keyIn } from "./clients.ts";
import { translate, valueText } from "./command-calls.ts";
import {
  ANY_TIME,
  type SimulatedCommand,
  type CommandEntry,
  firstKeyOf,
  isInRange,
  type Mutation,
  type NamedValue,
  type Period,
  type Query,
  type Reply,
  type PlainWrite,
  type KeyCommand,
  tagOf,
  versionedKeyOf,
} from "./commands.ts";
import { encodeScript, hasWrites, outcomesOf, type ScriptOutcome } from "./script.ts";
import type { Simulation } from "./simulation.ts";
import type { ResultOutcome } from "../../core/protocol/outcomes.ts";
import type { SimulatedBucket } from "./settings.ts";
import { ABSENT_VERSION, addVersions } from "../../core/model/crdt/key-version.ts";

type RequestOptions = Partial<
  Pick<ClientRequest, "r" | "w" | "session" | "ignoresContext" | "timeoutMs" | "forwarded">
>;

const RETRIES = 3;
const DATA_ERRORS: ReadonlySet<string> = new Set(["WRONG_TYPE", "NOT_A_NUMBER", "CONFLICT"]);

export class CommandClient {
  readonly #sim: Simulation;
  readonly #client: Client;
  readonly #bucket: SimulatedBucket;
  readonly #retries: number | "default";
  readonly #caller: Caller | undefined;
  /** The name of each key that a command has used. */
  readonly #names: Map<string, string> = new Map();
  /** For each key and prefix, the check that follows from its last versioned read. */
  readonly #checks: Map<string, AtomicCheck> = new Map();
  /** Those reads. */
  readonly #reads: Map<string, CommandEntry> = new Map();

  /** With a `caller`, that chooses the nodes and retries the commands. */
  constructor(
    sim: Simulation,
    bucket: SimulatedBucket = "default",
    hasDefaultRetries = false,
    caller?: Caller,
  ) {
    this.#caller = caller;
    this.#retries = hasDefaultRetries ? "default" : RETRIES;
    this.#sim = sim;
    this.#client = sim.client("commands", { bypassThrottle: true });
    this.#bucket = bucket;
  }

  /** `onDone` may run inside a node, so it must only schedule work. */
  send(
    command: SimulatedCommand,
    node: string,
    options: RequestOptions,
    onDone: (entry: CommandEntry) => void,
  ): void {
    this.sendRun([command], node, options, ([entry]) => onDone(entry!));
  }

  /** Sends the commands as one run. Those that it is known not to have reached get no entry. */
  sendRun(
    commands: readonly SimulatedCommand[],
    node: string,
    options: RequestOptions,
    onDone: (entries: readonly CommandEntry[]) => void,
  ): void {
    const fromMs = Math.min(...this.#clocks);
    const checks = commands[0]!.kind === "batch" ? (commands[0]!.checks ?? []) : [];
    const checked = checks.map((name) => this.#reads.get(name)!);
    const sentAt = this.#sim.commandHistory.length;
    const isFinal = this.#sim.phase === "liveness";
    const { ignoresContext = false } = options;
    const [first, ...later] = commands.map((each) => ({
      ...this.#requestOf(each),
      ignoresContext,
    }));
    const request = { ...first!, ...options, later };
    const { partitioner } = this.#sim.layout;
    const isDivided = first!.operation === "batch" && !!partsOf(partitioner, first!.body);
    const operation = this.#caller
      ? this.#client.sendThrough(this.#caller, request, node)
      : this.#client.send(request, node, this.#retries);
    operation.onDone = () => {
      const whole = operation.outcome!;
      const outcomes = whole.kind === "failed" ? [whole] : [whole, ...laterOutcomesOf(whole)];
      const earlier: CommandEntry[] = [];
      const isUnknown = operation.entry.status === "info";
      for (const [at, command] of commands
        .slice(0, isUnknown ? undefined : outcomes.length)
        .entries()) {
        const outcome = outcomes[at] ?? whole;
        const lacksValue = command.kind === "range" && hasDamagedEntry(outcome);
        const isAnswered = outcome.kind === "failed" ? DATA_ERRORS.has(outcome.code) : !lacksValue;
        const hasFailed = lacksValue || (at > 0 && !isUnknown);
        const token = isAnswered && whole.kind !== "failed" ? whole.receipt.sequence : undefined;
        const name = command.kind === "batch" ? this.#names.get(request.key)! : firstKeyOf(command);
        const entry: CommandEntry = {
          command,
          node,
          status: isAnswered ? "ok" : hasFailed ? "fail" : operation.entry.status,
          reply: isAnswered ? this.#replyOf(command, outcome) : undefined,
          period: this.#periodSince(fromMs),
          checked,
          sentAt,
          endedAt: this.#sim.commandHistory.length,
          isFinal,
          call: operation.entry,
          token,
          tokens: token === undefined ? new Map() : tokensOf(command, outcome, name, token),
          isDivided,
          earlier: [...earlier],
        };
        const versioned = entry.reply && versionedKeyOf(command, entry.reply);
        if (versioned !== undefined) {
          this.#remember(versioned, command, outcome);
          this.#reads.set(versioned, entry);
        }
        earlier.push(entry);
        this.#sim.reportCommand(entry);
      }
      onDone(earlier);
    };
    if (operation.isDone) operation.onDone();
  }

  /** Sends a command and runs the cluster until it has ended. */
  run(
    command: SimulatedCommand,
    node: string,
    options: RequestOptions = {},
  ): CommandEntry | undefined {
    let ended: CommandEntry | undefined;
    this.send(command, node, options, (entry) => (ended = entry));
    const within = 4 * (RETRIES + 1) * this.#sim.config.requestTimeoutMs;
    this.#sim.runUntil(() => ended !== undefined, { within });
    return ended;
  }

  /** The keys and prefixes that a batch can check. */
  get checkable(): readonly string[] {
    return [...this.#checks.keys()];
  }

  keyOf(name: string): Key {
    const key = keyIn(this.#bucket, name);
    this.#names.set(key, name);
    return key;
  }

  #periodSince(fromMs: number): Period {
    // A node follows a jump of its clock only later, and a jump back does not undo an expiry.
    if (this.#sim.faultCount("clock-jump") > 0) return ANY_TIME;
    // A node can change between its own clock and the agreed time during a command.
    const skewMs = 2 * this.#sim.settings.wall.offsetMsMax;
    return { fromMs: fromMs - skewMs, toMs: Math.max(...this.#clocks) + skewMs };
  }

  get #clocks(): readonly number[] {
    return this.#sim.nodes.map((node) => this.#sim.node(node).clockMs);
  }

  #remember(name: string, command: SimulatedCommand, outcome: CallOutcome): void {
    const key = this.keyOf(name);
    if (outcome.kind === "result" && command.kind === "range") {
      const version = decodeRangeResult(outcome.result)!
        .entries.filter(({ values }) => isInRange(command, valueText(values[0] ?? EMPTY_BYTES)))
        .reduce((sum, each) => addVersions(sum, each.version), ABSENT_VERSION);
      const bounds = { from: "", to: RANGE_END };
      const checked = command.byIndex ? { index: spanOf(name) } : { bounds };
      this.#checks.set(name, { key, version, ...checked });
    } else if (outcome.kind === "result" && command.kind === "preview") {
      const { call } = translate(command.commands.at(-1)!);
      this.#checks.set(name, { key, version: decodePreviewResult(call, outcome.result)!.version });
    } else {
      const version = outcome.kind === "found" ? outcome.version : ABSENT_VERSION;
      // A get that ignores its context has no version.
      if (version === undefined) this.#checks.delete(name);
      else this.#checks.set(name, { key, version });
    }
  }

  #requestOf(command: SimulatedCommand): ClientRequest {
    const home = command.kind === "batch" ? command.home : undefined;
    const key = this.keyOf(home ?? firstKeyOf(command));
    const request = clientRequest({ ...this.#fieldsOf(command), key });
    if (request.operation !== "batch" || home !== undefined) return request;
    return clientRequest({
      ...request,
      key: homeKeyOf(this.#sim.layout.partitioner, request.body),
    });
  }

  #fieldsOf(command: SimulatedCommand): Omit<ClientRequestInit, "key"> {
    switch (command.kind) {
      case "get":
      case "delete":
        return { operation: command.kind };
      case "put":
        return { operation: "put", value: utf8Encode(command.value), ttlMs: command.ttlMs ?? 0 };
      case "query":
      case "mutate":
        return { operation: command.kind, body: translate(command).call };
      case "range": {
        const { reverse, limit } = command;
        return { operation: "range", body: { from: "", to: RANGE_END, reverse, limit } };
      }
      case "batch": {
        const checks = (command.checks ?? []).map((name) => this.#checks.get(name)!);
        const items = command.commands.map((each) => this.#itemOf(each));
        return { operation: "batch", body: { checks, items } };
      }
      case "preview": {
        const items = command.commands.flatMap((each) =>
          each.kind === "query" ? [] : this.#itemOf(each),
        );
        const query = command.commands.at(-1)!;
        const preview = { key: this.keyOf(query.key), query: translate(query).call };
        return { operation: "batch", body: { checks: [], items, preview } };
      }
      case "script": {
        const requests = command.commands.map((each) => this.#requestOf(each));
        const value = encodeScript(requests, command.commits);
        return { operation: "transaction", value, isOrdered: hasWrites(requests) };
      }
    }
  }

  #itemOf(command: PlainWrite | Mutation): AtomicItem {
    return this.#requestOf(command) as AtomicItem;
  }

  #replyOf(command: SimulatedCommand, outcome: CallOutcome): Reply {
    if (outcome.kind === "failed") return { error: outcome.code };
    if (outcome.kind === "stored") return {};
    if (outcome.kind === "deleted") return { existed: outcome.existed };
    if (outcome.kind === "not-found") return { values: [] };
    if (outcome.kind === "found") {
      return { values: outcome.siblings.map((s) => valueText(s.value)) };
    }
    if (outcome.kind === "reply") {
      return translate(command as Query | Mutation).toReply(outcome.reply);
    }
    if (command.kind === "preview") {
      const query = translate(command.commands.at(-1)!);
      return query.toReply(decodePreviewResult(query.call, outcome.result)!.reply);
    }
    if (command.kind === "batch") {
      return { replies: decodeAtomicResults(outcome.result)!.map(({ existed }) => ({ existed })) };
    }
    if (command.kind === "script") {
      const outcomes = outcomesOf(outcome.result);
      return { replies: outcomes.map((each, at) => replyInScript(command.commands[at]!, each)) };
    }
    return this.#pageOf(command as SimulatedCommand & { kind: "range" }, outcome);
  }

  #pageOf(range: SimulatedCommand & { kind: "range" }, outcome: ResultOutcome): Reply {
    const prefix = this.keyOf(range.key);
    const { entries, next } = decodeRangeResult(outcome.result)!;
    const nameOf = (suffix: string): string => this.#names.get(prefix + suffix)!;
    const parts = entries.flatMap(({ suffix, values }) => {
      const texts = values.map(valueText).filter((text) => isInRange(range, text));
      return texts.map((text): NamedValue => [nameOf(suffix), text]);
    });
    return next === undefined ? { parts } : { parts, lastKey: nameOf(next) };
  }
}

/** `token` is that of the receipt, and `name` the key of the request. */
function tokensOf(
  command: SimulatedCommand,
  outcome: CallOutcome,
  name: string,
  token: number,
): ReadonlyMap<string, number> {
  const tokens = new Map([[tagOf(name), token]]);
  if (command.kind !== "batch" || outcome.kind !== "result") return tokens;
  for (const [at, result] of decodeAtomicResults(outcome.result)!.entries()) {
    tokens.set(tagOf(command.commands[at]!.key), result.token ?? token);
  }
  return tokens;
}

/**
 * A real client reads such an entry with a get, so the page alone is no reply. The page still lists
 * the key, as "Ranges and scans have no gaps or duplicates" in guarantees.md requires.
 */
function hasDamagedEntry(outcome: CallOutcome): boolean {
  if (outcome.kind !== "result") return false;
  return decodeRangeResult(outcome.result)!.entries.some(({ values }) => values.length === 0);
}

function replyInScript(command: KeyCommand, { reply, error }: ScriptOutcome): Reply {
  if (error !== undefined) return { error };
  if (command.kind === "get") {
    return { values: reply === null ? [] : [valueText(reply as Uint8Array)] };
  }
  if (command.kind === "delete") return { existed: reply as boolean };
  return command.kind === "put" ? {} : translate(command).toReply(reply);
}

/** Selects the JSON objects whose keys start with a tuple of one part. */
function spanOf(prefix: string): IndexSpan {
  const from = encodeEntry(JSON.parse(prefix) as [string]);
  const entries = { from, to: from + AFTER_ALL };
  return { paths: [PARTITION_KEY_PATH, "rank"], reverse: false, entries, positions: entries };
}
