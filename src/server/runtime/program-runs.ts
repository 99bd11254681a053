/** Runs the programs of the transactions that this node coordinates. */
import type { CommandCall } from "../../core/commands/command.ts";
import type { Key } from "../../core/model/keys/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { CoreEvent } from "../../core/node/events.ts";
import type { Node } from "../../core/node/node.ts";
import { type Failed, failed } from "../../core/protocol/outcomes.ts";
import type { CallProgress } from "../../core/protocol/transaction.ts";
import { type ProgramRunner, type ProgramStore, RUN_EVICTED } from "./program-runner.ts";
import type { SubscriberCounts } from "./subscriber-counts.ts";
import type { MemoryBudget } from "./memory-budget.ts";
import { TransactionWrites } from "./transaction-writes.ts";

/** The part of `Host` that a run uses. */
interface ProgramHost {
  readonly id: NodeId;
  readonly state: "running" | "stopping" | "stopped";
  readonly requestTimeoutMs: number;
  readonly memory: MemoryBudget;
  readonly subscribers: SubscriberCounts;
  layout(): Layout;
  wallMs(): number;
  input<Result>(call: (node: Node, now: number) => Result): Result | undefined;
}

interface ProgramRunsDeps {
  readonly valueBytesMax: number;
  readonly onCall: (key: Key, isWrite: boolean) => void;
  readonly onSeveralSlots: ProgramStore["onSeveralSlots"];
  readonly checkSpace: (key: Key, call: CommandCall) => Failed | undefined;
  /** Returns the failure of a call after the node has stopped. */
  readonly rejection: () => Failed;
}

export class ProgramRuns {
  /** Without a runner, every transaction fails. */
  runner: ProgramRunner | undefined = undefined;
  readonly writes: TransactionWrites = new TransactionWrites(() => this.#host.requestTimeoutMs);
  readonly #host: ProgramHost;
  readonly #deps: ProgramRunsDeps;

  constructor(host: ProgramHost, deps: ProgramRunsDeps) {
    this.#host = host;
    this.#deps = deps;
  }

  async run({ run, key, program }: Extract<CoreEvent, { kind: "program-due" }>): Promise<void> {
    const host = this.#host;
    const { valueBytesMax, onCall, onSeveralSlots, checkSpace, rejection } = this.#deps;
    if (host.state === "stopped") return;
    const account = host.memory.buffers.open(() => {});
    const hold = (bytes: number): Failed | undefined => {
      account.set(account.bytes + bytes);
      return account.isClosed ? RUN_EVICTED : undefined;
    };
    const { writes } = this;
    // The writes of an earlier run of this program are discarded.
    writes.release(run);
    let writtenBytes = 0;
    const whenRoom = (): Promise<void> | undefined => writes.whenRoom(run);
    let startMs: number | undefined;
    const onProgress = (outcome: CallProgress = rejection()): CallProgress => {
      if (outcome.kind === "failed") return outcome;
      if (outcome.kind === "paused") {
        return { kind: "paused", resume: () => onProgress(host.input(() => outcome.resume())) };
      }
      writes.onWrite(run, key, (writtenBytes += outcome.writtenBytes));
      return hold(outcome.writtenBytes) ?? outcome;
    };
    const call: ProgramStore["call"] = (target, body, mayWrite) => {
      const isWrite = body.command.effect !== "read";
      onCall(target, isWrite);
      const wallMs = (startMs ??= host.wallMs());
      const refusal = isWrite ? checkSpace(target, body) : undefined;
      return (
        refusal ??
        onProgress(host.input((node, now) => node.call(now, run, wallMs, target, body, mayWrite)))
      );
    };
    const list: ProgramStore["list"] = (query, mayWrite) => {
      const wallMs = (startMs ??= host.wallMs());
      return (
        host.input((node, now) => node.listKeys(now, run, wallMs, query, mayWrite)) ?? rejection()
      );
    };
    const { subscribers } = host;
    const { catalogue, partitionCount } = host.layout();
    const store = {
      call,
      list,
      onSeveralSlots,
      partitionCount,
      hold,
      whenRoom,
      wallMs: () => host.wallMs(),
      isStopped: () => host.state === "stopped",
      valueBytesMax,
      subscribers,
      catalogue,
    };
    let end: Awaited<ReturnType<ProgramRunner>>;
    try {
      end =
        (await this.runner?.(program, store)) ??
        failed("UNAVAILABLE", `node ${host.id} cannot run transactions`);
    } catch (error) {
      // The node's state is intact, because a program changes nothing before it ends.
      end = failed(
        "INVALID_REQUEST",
        `node ${host.id} could not run the transaction: ${String(error)}`,
      );
    }
    account.close();
    // The commit must notice the keys that have expired during the run.
    host.wallMs();
    host.input((node, now) => node.endProgram(now, run, end));
  }
}
