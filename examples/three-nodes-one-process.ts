/**
 * A three-node cluster in one process, connected over the loopback interface. In production each
 * node runs on its own machine with the same settings.
 *
 * The replication factor is 3, so every node has every key. Reads and writes need two nodes.
 */
import { open } from "gramme";

const port = Number(process.env["PORT"] ?? 7411);
const peers = ["n1", "n2", "n3"].map((id, index) => ({ id, address: `127.0.0.1:${port + index}` }));

// Open the nodes concurrently, because each one waits briefly for its peers.
const [first, second, third] = await Promise.all(
  peers.map(({ id, address }) => open({ node: { id, listen: address, peers } })),
);

const { receipt } = await first!.put("welcome", "hello", { consistency: "all" });
console.log(`stored by ${receipt.stored} of ${receipt.needed} replicas`);

// An acknowledged write can be read through any node.
console.log(await second!.get("welcome"));

// One node can fail. The other two continue without an election.
await third!.close();
await first!.put("welcome", "written with two of three nodes");
console.log(await second!.get("welcome"));

// A write that needs all three replicas now fails with QUORUM_NOT_MET.
try {
  await first!.put("welcome", "all of them?", { consistency: "all", retries: 0 });
} catch (error) {
  console.log((error as Error).message);
}

await Promise.all([first!.close(), second!.close()]);
