/** Loses selected messages in a simulation, while the connections stay open. */
import type { Message } from "#src/core/node/messages.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";

/** Drops each message for which `isLost` returns true, until the returned function is called. */
export function dropMessages(
  sim: Simulation,
  isLost: (message: Message, to: string, from: string) => boolean,
): () => void {
  const { network, nodes } = sim;
  const send = network.send.bind(network);
  network.send = (source, target, message) => {
    if (!isLost(message, nodes[target]!, nodes[source]!)) send(source, target, message);
  };
  return () => void (network.send = send);
}
