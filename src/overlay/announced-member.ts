/**
 * A member of a cluster with a node of an overlay beside it, in which it says who owns what. To its
 * program it is the same door as without.
 */
import type { Door, Settle } from "../client/request/door.ts";
import type { Layout } from "../core/model/ring/layout.ts";
import type { ClientRequest } from "../core/protocol/requests.ts";
import type { RunningNode } from "../server/lifecycle/start-node.ts";
import { Announcer } from "./announcer.ts";
import type { OverlayHost } from "./overlay-host.ts";
import type { OverlaySettings } from "./overlay-settings.ts";
import { startOverlay } from "./start-overlay.ts";

export class AnnouncedMember implements Door {
  readonly #node: RunningNode;
  readonly #overlay: OverlayHost;
  readonly #announcer: Announcer;

  /** Rejects as `startOverlay` does, and then the member is stopped too. */
  static async start(node: RunningNode, settings: OverlaySettings): Promise<AnnouncedMember> {
    try {
      return new AnnouncedMember(node, await startOverlay(settings));
    } catch (error) {
      await node.stop();
      throw error;
    }
  }

  private constructor(node: RunningNode, overlay: OverlayHost) {
    this.#node = node;
    this.#overlay = overlay;
    const member = { id: node.host.id, layout: () => node.layout() };
    this.#announcer = new Announcer(member, overlay);
    this.#announcer.onLayout();
    node.host.onFact(({ kind }) => {
      if (kind === "members-followed") this.#announcer.onLayout();
    });
  }

  submit(request: ClientRequest, settle: Settle): number {
    return this.#node.host.submit(request, settle);
  }

  cancel(id: number): void {
    this.#node.host.cancel(id);
  }

  layout(): Layout {
    return this.#node.host.layout();
  }

  async close(): Promise<void> {
    this.#announcer.stop();
    await Promise.all([this.#node.stop(), this.#overlay.close()]);
  }
}
