/**
 * The door of a node that waits for the founders of its cluster (`founding.ts`): it says how it is,
 * once to each who asks, and nothing else. There is no layout yet that it could tell.
 */
import { encodeStatusTold } from "../../core/wire/admin.ts";
import { FRAME_KIND } from "../../core/wire/frame-kind.ts";
import { type Greeting, PROTOCOL_MAX, PROTOCOL_MIN } from "../../core/wire/greeting.ts";
import { utf8Encode } from "../../core/base/utf8.ts";
import type { FrameHandler, FrameSocket } from "../../net/tcp/frame-socket.ts";
import type { CheckedSettings } from "../config/cluster-settings.ts";
import type { HostFact } from "../runtime/host-fact.ts";
import type { ListenerOwner } from "../transport/listener.ts";

export interface FoundersDoorSetup {
  readonly settings: CheckedSettings;
  readonly address: string;
  /** A JSON document. */
  readonly status: () => string;
  readonly onFact: ((fact: HostFact) => void) | undefined;
}

export class FoundersDoor implements ListenerOwner {
  readonly #setup: FoundersDoorSetup;

  constructor(setup: FoundersDoorSetup) {
    this.#setup = setup;
  }

  /** Its generation is 0: that is why no node goes on after it. */
  greeting(): Greeting {
    const { settings, address } = this.#setup;
    return {
      protocolMin: PROTOCOL_MIN,
      protocolMax: PROTOCOL_MAX,
      role: "node",
      clusterId: settings.clusterId,
      nodeId: settings.id,
      generation: 0,
      layoutEpoch: 0,
      layoutFingerprint: "",
      address,
      era: 0,
    };
  }

  judge(): undefined {}

  onNode(frames: FrameSocket): void {
    frames.destroy("there is no cluster yet");
  }

  onScout(frames: FrameSocket): void {
    frames.destroy("there is no cluster yet");
  }

  onClient(frames: FrameSocket): void {
    frames.closeWhenIdle(this.#setup.settings.limits.greetingTimeoutMs);
    frames.handler = new OneAnswer(frames, this.#setup.status);
  }

  note(fact: HostFact): void {
    this.#setup.onFact?.(fact);
  }
}

class OneAnswer implements FrameHandler {
  readonly #frames: FrameSocket;
  readonly #status: () => string;

  constructor(frames: FrameSocket, status: () => string) {
    this.#frames = frames;
    this.#status = status;
  }

  onFrame(kind: number): boolean {
    if (kind === FRAME_KIND.statusAsk) {
      encodeStatusTold(this.#frames.writer, utf8Encode(this.#status()));
    }
    this.#frames.end("there is no cluster yet");
    return false;
  }

  onWritten(): void {}

  onClose(): void {}
}
