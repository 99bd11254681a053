/** One leader with its own acceptor and log. The test plays its peers, its rows and its clock. */
import { EMPTY_BYTES } from "../base/bytes.ts";
import { DeadlineWheel } from "../base/deadlines.ts";
import type { Steps } from "../base/steps.ts";
import { EMPTY_RECORD } from "../model/causality/record.ts";
import type { Key } from "../model/keys/key.ts";
import type { Layout } from "../model/ring/layout.ts";
import { nodeId } from "../model/node-id.ts";
import { type Ballot, NO_BALLOT } from "../protocol/ballot.ts";
import type { CallId } from "../protocol/call-id.ts";
import { Completions, NO_TOKEN } from "../protocol/completions.ts";
import type { LogProposal } from "./proposal.ts";
import type { PartitionRoot } from "./messages.ts";
import { PendingRows } from "./pending-rows.ts";
import { PromptPeers, ResendLimit } from "./voters.ts";
import { ReplyStore } from "./reply-store.ts";
import type { RowWrite } from "../storage/engine.ts";
import { type ChosenRows, LogAcceptor } from "./acceptor.ts";
import { CurrentKeys } from "./current-keys.ts";
import { DIRECT_TOKENS, DirectCommits, type DirectResult } from "./direct-commits.ts";
import type { LogEnv } from "./env.ts";
import { Leader } from "./leader.ts";
import { LogStore } from "./log-store.ts";
import type { AcceptorResponse, LogMessage, LogRejection, LogTail } from "./messages.ts";
import { ReplySearch } from "./reply-search.ts";
import type { Term } from "./term.ts";

/** An entry with more rows is merged in several turns. */
export const SLICE_ROWS = 4;

export interface ProposalOptions extends Partial<LogProposal> {
  readonly call?: CallId;
  readonly bytes?: number;
}

/** The first entry of a new log has this sequence, because the wall clock stands at 1 ms. */
export const FIRST = 1_000;

/** The token of the first term. The events of the proposals count from it. */
export const FIRST_TOKEN: number = FIRST + DIRECT_TOKENS;

/** The leader is node a, and its peers are b, c and so on. */
export class ScriptedLeader {
  now = 0;
  wallMs = 1;
  gcEpoch = 0;
  canVote = true;
  root: PartitionRoot = undefined;
  /** The space of the disk, and of its reserve, for the log and for the rows. */
  logSpace: "free" | "reserve" | "none" = "free";
  rowSpace: "free" | "reserve" | "none" = "free";
  journalSpace: "free" | "reserve" | "none" = "free";
  directResult: DirectResult = "stored";
  /** What has happened to the rows, the hints and the proposals, in order. */
  readonly events: string[] = [];
  /** The keys of each group that has been passed to the journals. */
  readonly journaled: string[] = [];
  readonly down: Set<string> = new Set();
  readonly damaged: Set<string> = new Set();
  readonly layout: { epoch: number; partitionEpoch: number; regions: string[]; fenceMs: number } = {
    epoch: 1,
    partitionEpoch: 1,
    regions: [],
    fenceMs: 0,
  };
  readonly env: LogEnv;
  readonly leader: Leader;
  readonly sent: { readonly to: string; readonly message: LogMessage }[] = [];
  readonly #completions = new Completions();
  readonly #tokens: number[] = [];
  readonly #deferred: ((now: number) => void)[] = [];

  constructor(nodeCount = 3) {
    const owners = ["a", "b", "c", "d", "e"].slice(0, nodeCount).map(nodeId);
    const self = owners[0]!;
    const layout = (): Layout => {
      const { epoch, partitionEpoch, regions, fenceMs: logFenceMs } = this.layout;
      const holders = () => ({ owners, coOwners: [], all: owners });
      const methods = { holders, epochOf: () => partitionEpoch, hasShrunk: () => false };
      const fields = { epoch, regions, nodes: owners, catalogue: { logFenceMs } };
      return { ...fields, ...methods } as unknown as Layout;
    };
    const persist = (writes: readonly RowWrite[], token: number): boolean => {
      const fits = writes.every(({ canUseReserve }) => hasSpace(this.logSpace, canUseReserve));
      if (fits && token !== NO_TOKEN) this.#tokens.push(token);
      return fits;
    };
    const actor = { high: 1, low: 1 };
    const store = new LogStore({ get: () => undefined }, { persist }, this.#completions, actor, 1);
    const shared = {
      self,
      layout,
      deadlines: new DeadlineWheel(),
      isUp: (node: string) => !this.down.has(node),
      send: (to: string, message: LogMessage) => void this.sent.push({ to, message }),
    };
    const replies = new ReplySearch({ ...shared, replyStore: new ReplyStore(shared.deadlines) });
    const acceptor = new LogAcceptor(
      store,
      this.#rows(),
      replies,
      SLICE_ROWS,
      (_now, _partition, rows) => {
        if (rows.length > 0) this.events.push(`logged ${keysOf(rows)}`);
      },
    );
    this.env = {
      ...shared,
      sliceRows: SLICE_ROWS,
      store,
      replies,
      acceptor,
      direct: new DirectCommits({
        layout,
        hasLaterLayout: () => false,
        isFull: () => false,
        store: (_commit, changes, _rows, _stamp, write) => {
          if (this.directResult !== "stored") return this.directResult;
          this.events.push(
            `direct ${keysOf(changes)}${this.env.pending.isMerging ? "" : " as news"}`,
          );
          const onCompleted = (now: number): void => write.onDurable(now);
          this.#tokens.push(this.#completions.tokenFor({ onCompleted }));
          return "stored";
        },
      }),
      proposer: 1,
      promptPeers: new PromptPeers(),
      resends: new ResendLimit(),
      isVolatile: false,
      onHeld: () => {},
      isBackedUp: () => false,
      pending: new PendingRows((key, added) => {
        if (added === undefined) this.events.push(`undone ${key}`);
      }),
      random: { integer: () => 0 } as unknown as LogEnv["random"],
      gcEpoch: () => this.gcEpoch,
      wallMs: () => this.wallMs,
      stamp: () => 0,
      canVote: () => this.canVote,
      rootOf: () => this.root,
      askSelf: (now, request) =>
        acceptor.handle(now, request, (at, response) => this.leader.onResponse(at, self, response)),
      defer: (task) => void this.#deferred.push(task),
      storeHint: (_now, rows, target) => void this.events.push(`hint ${keysOf(rows)} ${target}`),
      onFull: () => void this.events.push("full"),
    };
    this.leader = new Leader(this.env, 0, new CurrentKeys());
  }

  get term(): Term {
    return this.leader.term!;
  }

  get tail(): LogTail {
    return this.env.store.log(0).tail!;
  }

  /** Ends the tick, and completes the disk writes. */
  flush(): void {
    while (this.#deferred.length + this.#tokens.length > 0) {
      for (const task of this.#deferred.splice(0)) task(this.now);
      for (const token of this.#tokens.splice(0)) {
        this.#completions.deliver(this.now, token, "durable");
      }
    }
  }

  /** Lets the time pass, one millisecond after the other. */
  advance(ms: number): void {
    for (const end = this.now + ms; this.now < end; this.flush()) {
      this.env.deadlines.advance(++this.now);
    }
  }

  /** Describes and forgets the messages that the leader has sent. Sequences count from `FIRST`. */
  takeSent(): readonly string[] {
    this.flush();
    return this.sent.splice(0).map(({ to, message }) => {
      if (message.kind === "log-confirm") return `${to} confirm ${message.round}`;
      if (message.kind === "log-prepare") {
        return `${to} prepare ${message.ballot.counter}${message.isOptional ? " optional" : ""}`;
      }
      if (message.kind !== "log-accept") return `${to} ${message.kind}`;
      const previous = message.previous === undefined ? "" : " with previous";
      return `${to} accept ${message.sequence - FIRST} [${keysOf(message.entry.rows)}]${previous}`;
    });
  }

  takeEvents(): readonly string[] {
    this.flush();
    return this.events.splice(0);
  }

  /** These four respond under the leader's latest ballot. */
  promise(from: string, tail?: LogTail): void {
    this.#respond(from, { kind: "log-promised", tail });
  }

  accept(from: string, root?: PartitionRoot): void {
    this.flush();
    this.#respond(from, { kind: "log-accepted", sequence: this.tail.sequence, root });
  }

  confirm(from: string, round: number, root?: PartitionRoot): void {
    this.#respond(from, { kind: "log-confirmed", round, root });
  }

  reject(from: string, reason: LogRejection, promised: Ballot = NO_BALLOT): void {
    this.#respond(from, { kind: "log-rejected", reason, promised, epoch: 1 });
  }

  /** Asks for a term, which the event `leading` reports. */
  awaitTerm(until: number = Infinity): void {
    this.leader.awaitTerm(this.now, until, () => this.events.push("leading"));
  }

  /** Wins an election with the votes of these peers, and forgets its messages and events. */
  lead(voters: readonly string[] = ["b"]): this {
    this.awaitTerm();
    for (const voter of voters) this.promise(voter);
    for (const voter of voters) this.accept(voter);
    this.takeSent();
    this.takeEvents();
    return this;
  }

  /** Proposes a change to each key of a list such as `x,y`. An event reports the fate. */
  propose(keys: string, { call, bytes = 0, ...options }: ProposalOptions = {}): void {
    const names = keys.split(",").filter((key) => key !== "") as Key[];
    const changes = names.map((key) => ({ key, delta: EMPTY_RECORD, isMinted: true }));
    this.env.pending.add(changes);
    this.term.propose(this.now, {
      changes,
      rows: names.map((key) => ({ key, delta: new Uint8Array(bytes), result: EMPTY_BYTES })),
      reply: call && { call, outcome: EMPTY_BYTES },
      onlyDeletes: false,
      isDependent: false,
      deadlineAt: Infinity,
      onSend: () => true,
      done: (_now, fate, token) => {
        this.events.push(`${fate} [${keys}]${fate === "chosen" ? ` ${token - FIRST_TOKEN}` : ""}`);
      },
      ...options,
    });
  }

  /** Asks for a confirmation, which the event `read NAME` reports. */
  read(name: string, until: number = Infinity): void {
    this.term.confirm(until, () => this.events.push(`read ${name}`));
  }

  #respond(from: string, fields: object): void {
    this.flush();
    const response = { partition: 0, ballot: this.env.store.log(0).promised, ...fields };
    this.leader.onResponse(this.now, nodeId(from), response as AcceptorResponse);
    this.flush();
  }

  #rows(): ChosenRows {
    const merge = (list: readonly { readonly key: Key }[], canUseReserve: boolean): boolean => {
      if (!hasSpace(this.rowSpace, canUseReserve)) return false;
      rows.skippedChanges += list.filter(({ key }) => this.damaged.has(key)).length;
      this.events.push(`merged ${keysOf(list)}${this.env.pending.isMerging ? "" : " as news"}`);
      return true;
    };
    const rows = {
      skippedChanges: 0,
      isJournaled: () => true,
      journalChosen: (_commit, list, _stamp, canUseReserve) => {
        this.journaled.push(keysOf(list));
        return withoutWork(hasSpace(this.journalSpace, canUseReserve));
      },
      mergeChosen: (_partition, list, canUseReserve) => merge(list, canUseReserve),
      storeChosen: (_partition, list, canUseReserve) => merge(list, canUseReserve),
    } satisfies ChosenRows;
    return rows;
  }
}

function* withoutWork(result: boolean): Steps<boolean> {
  yield 0;
  return result;
}

function hasSpace(space: ScriptedLeader["logSpace"], canUseReserve: boolean | undefined): boolean {
  return space === "free" || (space === "reserve" && canUseReserve === true);
}

function keysOf(rows: readonly { readonly key: Key }[]): string {
  return rows.map(({ key }) => key).join(",");
}

/** Returns a tail of an earlier leader, whose two entries each change a list of keys. */
export function tailOf(counter: number, sequence: number, previous: string, last: string): LogTail {
  const entryOf = (keys: string, token: number) => ({
    token,
    groupSizes: [keys.split(",").length],
    rows: keys
      .split(",")
      .map((key) => ({ key: key as Key, delta: Uint8Array.of(1), result: EMPTY_BYTES })),
    stamp: 0,
    fenceMs: 0,
    replies: EMPTY_BYTES,
    holds: [],
  });
  return {
    ballot: { counter, proposer: 0 },
    sequence: FIRST + sequence,
    entry: entryOf(last, FIRST + sequence),
    previous: entryOf(previous, FIRST + sequence - 1),
  };
}
