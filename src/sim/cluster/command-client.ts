/**
 * Sends the plain commands of `commands.ts` as requests, with the retry policy of the client
 * library, and records their replies in `Simulation.commandHistory`.
 */
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import { utf8Decode, utf8Encode } from "../../core/base/utf8.ts";
import { partPath } from "../../core/model/crdt/data-type.ts";
import { encodeMutation, type MutationStep } from "../../core/model/crdt/mutation.ts";
import { encodeQuery } from "../../core/model/crdt/query.ts";
import { ENTRIES } from "../../core/model/crdt/stream-entries.ts";
import { PARTITION_KEY_PATH } from "../../core/model/ring/index-definition.ts";
import { AFTER_ALL, encodeEntry, type IndexSpan } from "../../core/model/ring/index-entry.ts";
import type { Key } from "../../core/model/ring/key.ts";
import {
  type AtomicItem,
  type AtomicCheck,
  decodeAtomicResults,
  decodePreviewResult,
  encodeAtomicBatch,
} from "../../core/protocol/atomic-batch.ts";
import { decodeRangeResult, encodeRangeQuery, RANGE_END } from "../../core/protocol/range.ts";
import { type ClientRequest, clientRequest } from "../../core/protocol/requests.ts";
import type { CallOutcome } from "../../core/retry/call-outcome.ts";
import type { Client } from "./client.ts";
import { keyIn } from "./clients.ts";
import {
  ANY_TIME,
  type Command,
  type CommandEntry,
  isInRange,
  type Mutation,
  type NamedValue,
  type Period,
  type Query,
  type Reply,
  type PlainWrite,
  selectorOf,
  versionedKeyOf,
  type Step,
} from "./commands.ts";
import { encodeScript, outcomesOf } from "./script.ts";
import type { Simulation } from "./simulation.ts";
import type { ResultOutcome } from "../../core/protocol/outcomes.ts";
import type { Answer } from "../../core/model/crdt/answer.ts";
import type { BucketMode } from "../../core/protocol/requests.ts";
import { ABSENT_VERSION, addVersions } from "../../core/model/crdt/key-version.ts";

type RequestOptions = Partial<
  Pick<ClientRequest, "r" | "w" | "session" | "ignoresContext" | "timeoutMs" | "forwarded">
>;

const RETRIES = 3;
const DATA_ERRORS: ReadonlySet<string> = new Set(["WRONG_TYPE", "NOT_A_NUMBER", "CONFLICT"]);

export class CommandClient {
  readonly #sim: Simulation;
  readonly #client: Client;
  readonly #mode: BucketMode;
  readonly #retries: number | "default";
  /** The name of each key that a command has used. */
  readonly #names: Map<string, string> = new Map();
  /** For each key and prefix, the check that follows from its last versioned read. */
  readonly #checks: Map<string, AtomicCheck> = new Map();
  /** Those reads. */
  readonly #reads: Map<string, CommandEntry> = new Map();

  constructor(sim: Simulation, mode: BucketMode = "overwrite", hasDefaultRetries = false) {
    this.#retries = hasDefaultRetries ? "default" : RETRIES;
    this.#sim = sim;
    this.#client = sim.client("commands", { bypassThrottle: true });
    this.#mode = mode;
  }

  /** `onDone` may run inside a node, so it must only schedule work. */
  send(
    command: Command,
    node: string,
    options: RequestOptions,
    onDone: (entry: CommandEntry) => void,
  ): void {
    const fromMs = Math.min(...this.#clocks);
    const checks = command.kind === "batch" ? (command.checks ?? []) : [];
    const checked = checks.map((name) => this.#reads.get(name)!);
    const sentAt = this.#sim.commandHistory.length;
    const isFinal = this.#sim.phase === "liveness";
    const request = { ...this.#requestOf(command), ...options };
    const operation = this.#client.send(request, node, this.#retries);
    operation.onDone = () => {
      const outcome = operation.outcome!;
      const isAnswered = outcome.kind !== "failed" || DATA_ERRORS.has(outcome.code);
      const entry: CommandEntry = {
        command,
        node,
        status: isAnswered ? "ok" : operation.entry.status,
        reply: isAnswered ? this.#replyOf(command, outcome) : undefined,
        period: this.#periodSince(fromMs),
        checked,
        sentAt,
        endedAt: this.#sim.commandHistory.length,
        isFinal,
        call: operation.entry,
        token: outcome.kind === "failed" ? undefined : outcome.receipt.sequence,
      };
      const versioned = entry.reply && versionedKeyOf(command, entry.reply);
      if (versioned !== undefined) {
        this.#remember(versioned, command, outcome);
        this.#reads.set(versioned, entry);
      }
      this.#sim.reportCommand(entry);
      onDone(entry);
    };
    if (operation.isDone) operation.onDone();
  }

  /** Sends a command and runs the cluster until it has ended. */
  run(command: Command, node: string, options: RequestOptions = {}): CommandEntry | undefined {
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
    const key = keyIn(this.#mode, name);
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

  #remember(name: string, command: Command, outcome: CallOutcome): void {
    const key = this.keyOf(name);
    if (outcome.kind === "result" && command.kind === "range") {
      const version = decodeRangeResult(outcome.result)!
        .entries.filter(({ values }) => isInRange(command, textOf(values[0] ?? EMPTY_BYTES)))
        .reduce((sum, each) => addVersions(sum, each.version), ABSENT_VERSION);
      const bounds = { from: "", to: RANGE_END };
      const checked = command.byIndex ? { index: spanOf(name) } : { bounds };
      this.#checks.set(name, { key, version, ...checked });
    } else if (outcome.kind === "result") {
      this.#checks.set(name, { key, version: decodePreviewResult(outcome.result)!.version });
    } else {
      const version = outcome.kind === "found" ? outcome.version : ABSENT_VERSION;
      // A get that ignores its context has no version.
      if (version === undefined) this.#checks.delete(name);
      else this.#checks.set(name, { key, version });
    }
  }

  #requestOf(command: Command): ClientRequest {
    const key = this.keyOf("commands" in command ? command.commands[0]!.key : command.key);
    const operation =
      command.kind === "script"
        ? "transaction"
        : command.kind === "preview"
          ? "batch"
          : command.kind;
    const ttlMs = command.kind === "put" ? (command.ttlMs ?? 0) : 0;
    const value = this.#valueOf(command);
    return clientRequest({ operation, key, value, ttlMs, mode: this.#mode });
  }

  #valueOf(command: Command): Uint8Array {
    switch (command.kind) {
      case "get":
      case "delete":
        return EMPTY_BYTES;
      case "put":
        return utf8Encode(command.value);
      case "query": {
        const { type: dataType, names, select } = command;
        const paths = names?.map((name) => partPath(dataType ?? "text", name));
        return encodeQuery({ dataType, paths, ...(select && { select }) });
      }
      case "mutate": {
        const steps = command.steps.map((step) => this.#stepOf(command, step));
        return encodeMutation({ dataType: command.type, steps });
      }
      case "range":
        return encodeRangeQuery({ ...command, from: "", to: RANGE_END });
      case "batch": {
        const checks = (command.checks ?? []).map((name) => this.#checks.get(name)!);
        return encodeAtomicBatch({
          checks,
          items: command.commands.map((each) => this.#itemOf(each)),
        });
      }
      case "preview": {
        const items = command.commands.flatMap((each) =>
          each.kind === "query" ? [] : this.#itemOf(each),
        );
        const { key, value: query } = this.#requestOf(command.commands.at(-1)!);
        return encodeAtomicBatch({ checks: [], items, preview: { key, query } });
      }
      case "script": {
        const requests = command.commands.map((each) => this.#requestOf(each));
        return encodeScript(requests, command.commits);
      }
    }
  }

  #itemOf(command: PlainWrite | Mutation): AtomicItem {
    return { ...this.#requestOf(command), operation: command.kind };
  }

  #stepOf({ type }: Mutation, step: Step): MutationStep {
    return {
      ...step,
      ...("name" in step && { path: partPath(type!, step.name) }),
      ...(step.kind === "trim" && { minId: 0n }),
      ...("value" in step && { value: utf8Encode(step.value) }),
    } as MutationStep;
  }

  #replyOf(command: Command, outcome: CallOutcome): Reply {
    if (outcome.kind === "failed") return { error: outcome.code };
    if (outcome.kind === "stored") return {};
    if (outcome.kind === "deleted") return { existed: outcome.existed };
    if (outcome.kind === "not-found") return { values: [] };
    if (outcome.kind === "found") return { values: outcome.siblings.map((s) => textOf(s.value)) };
    if (outcome.kind === "parts") {
      const { dataType: type = "none", size, expiresAtMs, count, rank } = outcome.summary;
      const isOrdered = selectorOf(command as Query | Mutation)?.kind === "range";
      if (type === "stream") {
        const entries = outcome.parts.filter(([name]) => name.startsWith(ENTRIES));
        const parts = entries.map(([, value]): NamedValue => ["", textOf(value)]);
        // One part of a stream is its metadata, unless a concurrent delete has removed it.
        const metadata = command.kind === "query" && entries.length === size ? 0 : 1;
        const selected = isOrdered ? count - metadata : count;
        return { type, size: size - metadata, expiresAtMs, count: selected, parts };
      }
      return { type, size, expiresAtMs, count, rank, parts: namedValuesOf(outcome, isOrdered) };
    }
    if (command.kind === "preview") {
      const { answer } = decodePreviewResult(outcome.result)!;
      return this.#replyOf(command.commands.at(-1)!, { ...outcome, ...answer, kind: "parts" });
    }
    if (command.kind === "batch") {
      return { replies: decodeAtomicResults(outcome.result)!.map(({ existed }) => ({ existed })) };
    }
    if (command.kind === "script") {
      const outcomes = outcomesOf(outcome.result);
      return { replies: outcomes.map((each, at) => this.#replyOf(command.commands[at]!, each)) };
    }
    return this.#pageOf(command as Command & { kind: "range" }, outcome);
  }

  #pageOf(range: Command & { kind: "range" }, outcome: ResultOutcome): Reply {
    const prefix = this.keyOf(range.key);
    const { entries, next } = decodeRangeResult(outcome.result)!;
    const nameOf = (suffix: string): string => this.#names.get(prefix + suffix)!;
    const parts = entries.flatMap(({ suffix, values }) => {
      const texts = values.map(textOf).filter((text) => isInRange(range, text));
      return texts.map((text): NamedValue => [nameOf(suffix), text]);
    });
    return next === undefined ? { parts } : { parts, lastKey: nameOf(next) };
  }
}

/** Returns the parts of an answer. Unless a range has selected them, they are sorted by name. */
function namedValuesOf({ parts, summary }: Answer, isOrdered: boolean): readonly NamedValue[] {
  const sorted = isOrdered ? parts : parts.toSorted(([one], [other]) => (one < other ? -1 : 1));
  return sorted.map(([name, value]) => [summary.dataType === "list" ? "" : name, textOf(value)]);
}

/** Selects the JSON objects whose keys start with a tuple of one part. */
function spanOf(prefix: string): IndexSpan {
  const from = encodeEntry(JSON.parse(prefix) as [string]);
  const entries = { from, to: from + AFTER_ALL };
  return { paths: [PARTITION_KEY_PATH, "rank"], reverse: false, entries, positions: entries };
}

function textOf(value: Uint8Array): string {
  return utf8Decode(value) ?? "(not text)";
}
