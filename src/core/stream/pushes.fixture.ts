/** The streams and pushes of one node, for tests of a subsystem in isolation. */
import { Pushes } from "./pushes.ts";
import { Streams, type StreamsDeps } from "./streams.ts";

export interface PushNode {
  readonly streams: Streams;
  readonly pushes: Pushes;
}

export function pushNode(
  deps: Pick<StreamsDeps, "self" | "deadlines" | "effects">,
  blockBytes: number,
): PushNode {
  const shared = { ...deps, firstId: 0, repeatMs: 1_000 };
  const streams = new Streams({
    ...shared,
    config: { blockBytes, repeatMs: shared.repeatMs },
    hasClients: () => false,
    gcEpoch: () => 0,
    isGcEpochExpired: () => false,
  });
  streams.start(0);
  const load = () => ({ isDone: true });
  return { streams, pushes: new Pushes({ ...shared, streams, load, hasConnection: () => true }) };
}
