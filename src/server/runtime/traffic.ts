/**
 * What has gone to the other nodes and what has come from them: messages by kind, and their bytes.
 * It counts frames as they are encoded; of those that find no room afterwards `PeerStatus` tells.
 */
import type { Message } from "../../core/node/messages.ts";

export interface Flow {
  messages: number;
  bytes: number;
}

type Flows = ReadonlyMap<Message["kind"], Readonly<Flow>>;

export class Traffic {
  readonly #sent: Map<Message["kind"], Flow> = new Map();
  readonly #received: Map<Message["kind"], Flow> = new Map();

  get sent(): Flows {
    return this.#sent;
  }

  get received(): Flows {
    return this.#received;
  }

  onSent(kind: Message["kind"], bytes: number): void {
    count(this.#sent, kind, bytes);
  }

  onReceived(kind: Message["kind"], bytes: number): void {
    count(this.#received, kind, bytes);
  }
}

function count(flows: Map<Message["kind"], Flow>, kind: Message["kind"], bytes: number): void {
  const flow = flows.get(kind);
  if (flow === undefined) {
    flows.set(kind, { messages: 1, bytes });
  } else {
    flow.messages++;
    flow.bytes += bytes;
  }
}
