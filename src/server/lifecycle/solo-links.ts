/**
 * The links of a node that is alone in its process: it has no peers, and talks to nobody but who
 * lists its rows.
 */
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Message } from "../../core/node/messages.ts";
import { COPIER, CopyDesk } from "../admin/copy-desk.ts";
import type { Host, Links } from "../runtime/host.ts";

export class SoloLinks implements Links {
  readonly copies: CopyDesk;

  constructor(host: Host) {
    this.copies = new CopyDesk(host);
  }

  send(to: NodeId, message: Message): void {
    if (to === COPIER) this.copies.onReply(message);
  }

  contact(): void {}

  follow(): void {}

  stopAccepting(): void {}

  async close(): Promise<void> {}

  abort(): void {}
}
