/** Sends UDP packets between two hosts and counts the arrivals. Nothing is retransmitted. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { childEnvironment } from "./chaos-node.ts";
import { addressOf } from "./link-condition.ts";
import type { TestNetwork } from "./test-network.ts";

const PORT = 7_401;
/** How long to wait after the last packet was sent. */
const WAIT_MS = 150;

const RECEIVER = `
  const socket = require("node:dgram").createSocket("udp4");
  let count = 0;
  socket.on("message", () => count++);
  socket.bind(${PORT}, process.argv[1], () => process.send("ready"));
  process.on("message", () => process.send(count, () => process.exit()));
`;

const SENDER = `
  const socket = require("node:dgram").createSocket("udp4");
  let left = Number(process.argv[2]);
  const send = () => left-- > 0 ? socket.send("x", ${PORT}, process.argv[1], send) : socket.close();
  send();
`;

export async function packetsThrough(
  network: TestNetwork,
  from: number,
  to: number,
  count: number,
): Promise<number> {
  const receiver = start(network.namespace(to), RECEIVER, [addressOf(to)]);
  try {
    await once(receiver, "message");
    const sender = start(network.namespace(from), SENDER, [addressOf(to), `${count}`]);
    await once(sender, "exit");
    await sleep(WAIT_MS);
    receiver.send("how many?");
    const [arrived] = (await once(receiver, "message")) as [number];
    return arrived;
  } finally {
    receiver.kill("SIGKILL");
  }
}

function start(
  namespace: string,
  program: string,
  args: readonly string[],
): ReturnType<typeof spawn> {
  const command = [process.execPath, "-e", program, ...args];
  return spawn("ip", ["netns", "exec", namespace, ...command], {
    stdio: ["ignore", "ignore", "inherit", "ipc"],
    env: childEnvironment(),
  });
}
