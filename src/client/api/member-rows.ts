/**
 * The way to the rows of all nodes for a program that is one of them: its own are read here, the
 * others are asked as any client asks. That takes connections of its own, so that lists of keys do
 * not stand in the way of what members say to each other. They are made when they are needed first.
 */
import type { DoorFailed } from "../../core/retry/door-outcome.ts";
import { unavailable } from "../../core/retry/door-outcome.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { CopyAnswer, CopyAsk, CopyQuestion } from "../../core/wire/copy-codec.ts";
import type { NodeStatus } from "../../core/node/status.ts";
import { ConnectError } from "../remote/connect-error.ts";
import { inTime } from "../remote/in-time.ts";
import { RemoteClient } from "../remote/remote-client.ts";
import type { StoreRows } from "./store.ts";
import type { Plant } from "../../net/tcp/turn-socket.ts";

/** The node in this process: `RunningNode`. */
export interface OwnRows {
  readonly host: { readonly id: NodeId };
  /** It shows others its own certificate. */
  readonly plant?: Plant;
  /** With addresses that can be dialled. */
  layout(): Layout;
  copy(ask: CopyAsk, asker: { tell(answer: CopyAnswer): void }): void;
}

export class MemberRows implements StoreRows {
  readonly #own: OwnRows;
  #others: Promise<RemoteClient> | undefined = undefined;
  #isClosed = false;

  constructor(own: OwnRows) {
    this.#own = own;
  }

  layout(): Layout {
    return this.#own.layout();
  }

  async copy(
    node: NodeId,
    question: CopyQuestion,
    timeoutMs: number,
  ): Promise<CopyAnswer | DoorFailed> {
    if (node === this.#own.host.id) return this.#copyOwn(question, timeoutMs);
    if (this.#isClosed) return unavailable("the store is closed");
    try {
      return await (await this.#connected(timeoutMs)).copy(node, question, timeoutMs);
    } catch (error) {
      if (error instanceof ConnectError) return unavailable(error.message);
      throw error;
    }
  }

  /** How another member is. */
  async status(node: NodeId, timeoutMs: number): Promise<NodeStatus | DoorFailed> {
    try {
      return await (await this.#connected(timeoutMs)).status(node);
    } catch (error) {
      if (error instanceof ConnectError) return unavailable(error.message);
      throw error;
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    const others = await this.#others?.catch(() => undefined);
    await others?.close();
  }

  async #copyOwn(question: CopyQuestion, timeoutMs: number): Promise<CopyAnswer | DoorFailed> {
    const answer = await inTime<CopyAnswer>(timeoutMs, (settle) => {
      this.#own.copy({ ...question, id: 0 }, { tell: settle });
      // An answer that nobody waits for any more settles nothing.
      return () => {};
    });
    return answer ?? unavailable(`no answer within ${timeoutMs} ms`);
  }

  #connected(connectTimeoutMs: number): Promise<RemoteClient> {
    if (this.#others !== undefined) return this.#others;
    const { nodes, clusterId } = this.#own.layout();
    const others = nodes.filter(({ id, address }) => id !== this.#own.host.id && address !== "");
    const addresses = others.map(({ address }) => address);
    const options = { clusterId, connectTimeoutMs };
    const connecting = RemoteClient.connect(addresses, options, this.#own.plant?.security);
    this.#others = connecting;
    // The next one tries again.
    connecting.catch(() => (this.#others = undefined));
    return connecting;
  }
}
