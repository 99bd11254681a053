/**
 * What a client has said about itself and chosen for its connection. Commands read and change it;
 * the connection behind it does what follows.
 */
import { allows, type Deed } from "../../auth/grant.ts";
import type { Token } from "../../auth/token.ts";
import type { TokenFile } from "../../auth/token-file.ts";
import { GuardedDoor } from "../../auth/guarded-door.ts";
import type { Line } from "../../../client/request/call.ts";
import type { KeyQueue } from "../../../client/api/key-queue.ts";
import type { Layout } from "../../../core/model/ring/layout.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import type { KeyPages } from "../../../client/scan/key-pages.ts";
import type { CommandTable } from "../commands/command-table.ts";
import { bucketOf, Keyspace } from "./keyspace.ts";
import { Refusal } from "../resp/refusal.ts";
import type { Pace } from "./pace.ts";
import type { NodeId } from "../../../core/model/ring/node-id.ts";
import type { Protocol } from "../resp/reply-writer.ts";
import type { SlotMap } from "./slot-map.ts";
import type { Transaction } from "./transaction.ts";
import type { ChannelKind, Channels } from "./channels.ts";
import { Receipts } from "./receipts.ts";
import { type Terms, USUAL_TERMS } from "./terms.ts";

export const DEFAULT_USER = "default";

/** What commands see of the server. */
export interface Surroundings {
  readonly line: Line;
  readonly turns: KeyQueue;
  readonly channels: Channels;
  readonly pace: Pace;
  readonly pages: KeyPages;
  readonly commands: CommandTable;
  /** Without them everybody who can connect is let in, and may do everything. */
  readonly tokens: TokenFile | undefined;
  readonly sessions: ReadonlyMap<number, Session>;
  /** What clients have set and expect to read again. It has no effect. */
  readonly settings: Map<string, string>;
  readonly startedAt: number;
  readonly port: number;
  readonly valueBytesMax: number;
  /** Of the door for clients that know slots. */
  readonly slots: SlotMap | undefined;
  readonly nodeId: NodeId;
  layout(): Layout;
  disconnect(session: Session): void;
  /** Of all connections: received, and not made commands of yet. */
  heldBytes: number;
  connectionCount: number;
  commandCount: number;
}

/** Which commands are answered, as `CLIENT REPLY` says. */
export type Silence = "none" | "this" | "next" | "all";

export class Session {
  readonly id: number;
  readonly server: Surroundings;
  readonly remote: string;
  readonly startedAt: number = performance.now();
  /** Undefined for a stranger. */
  user: string | undefined;
  #token: Token | undefined = undefined;
  name = "";
  libraryName = "";
  libraryVersion = "";
  protocol: Protocol = 2;
  database = 0;
  bucket: string = bucketOf(0);
  terms: Terms = USUAL_TERMS;
  /** As narrow as its token makes it. */
  line: Line;
  /** The way to what is stored: a transaction may hold some keys on it. */
  keyspace: Keyspace = new Keyspace(this);
  transaction: Transaction | undefined = undefined;
  /** What `WATCH` has seen of keys. */
  readonly watched: Map<Key, Uint8Array> = new Map();
  silence: Silence = "none";
  /** It is closed as soon as everything before is answered. */
  isLeaving = false;
  /** The client says nothing more, and may still listen. */
  hasSaidAll = false;
  lastCommand = "";
  lastCommandAt: number = this.startedAt;
  /** When it was last told where a key is at home. */
  toldHomeAt: number = Number.NEGATIVE_INFINITY;
  readonly receipts: Receipts = new Receipts();
  /** Channels and patterns that it listens to. */
  readonly subscriptions: Record<ChannelKind, Set<string>> = {
    "": new Set(),
    p: new Set(),
    s: new Set(),
  };

  constructor(id: number, remote: string, server: Surroundings) {
    this.id = id;
    this.remote = remote;
    this.server = server;
    this.line = server.line;
    this.user = server.tokens === undefined ? DEFAULT_USER : undefined;
  }

  /** Whoever has a token is called as that is, and sees what it allows. */
  logIn(token: Token): void {
    const { line, tokens } = this.server;
    this.user = token.name;
    this.#token = token;
    this.line = { ...line, door: new GuardedDoor(line.door, tokens!, token) };
  }

  /** `under` is how the keys begin, with their bucket; empty for all. */
  may(deed: Deed, under: string): boolean {
    if (this.#token === undefined) return true;
    const token = this.server.tokens!.renewed(this.#token);
    return token !== undefined && allows(token.grants, deed, under);
  }

  /** It counts as a request. */
  refuseUnlessAllowed(deed: Deed, under: string): void {
    if (this.#token === undefined) return;
    if (!this.may(deed, under)) {
      throw new Refusal(`NOPERM the token ${this.user} does not allow that`);
    }
    const { tokens } = this.server;
    const tooMuch = tokens!.rates.refusal(
      tokens!.renewed(this.#token) ?? this.#token,
      performance.now(),
    );
    if (tooMuch !== undefined) throw new Refusal(`${tooMuch.code} ${tooMuch.detail}`);
  }

  /** In RESP2 a message looks like a reply, so who listens can do little else. */
  get onlyListens(): boolean {
    const { "": channels, p, s } = this.subscriptions;
    return this.protocol === 2 && channels.size + p.size + s.size > 0;
  }

  /** What it is after `RESET`, and at first. */
  reset(): void {
    this.user = this.server.tokens === undefined ? DEFAULT_USER : undefined;
    this.#token = undefined;
    this.line = this.server.line;
    this.server.channels.forget(this);
    this.name = "";
    this.protocol = 2;
    this.database = 0;
    this.bucket = bucketOf(0);
    this.terms = USUAL_TERMS;
    this.transaction = undefined;
    this.watched.clear();
    this.silence = "none";
  }

  /** Whether the command that has just run is answered. */
  takesReply(): boolean {
    const { silence } = this;
    if (silence === "this") this.silence = "next";
    else if (silence === "next") this.silence = "none";
    return silence === "none";
  }
}
