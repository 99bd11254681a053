/** Sends Redis commands to random nodes, and gives their errors the codes of the native client. */
import { Redis } from "ioredis";
import type { Random } from "#src/core/base/random.ts";
import { OperationFailed } from "./operations.ts";

const SCRIPT = "return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))";
const SCRIPT_SHARE = 0.1;
const BLOCK_SHARE = 0.1;

export class RedisPorts {
  readonly #connections: readonly Redis[];
  readonly #random: Random;

  constructor(addresses: readonly string[], random: Random) {
    this.#random = random;
    this.#connections = addresses.map((address) => {
      // The library must never send a command twice, or long after its call has failed.
      const connection = new Redis(`redis://${address}`, {
        enableOfflineQueue: false,
        autoResendUnfulfilledCommands: false,
        maxRetriesPerRequest: 0,
        commandTimeout: 3_000,
        socketTimeout: 3_000,
        retryStrategy: () => 1_000,
      });
      // The spare node is down at all times, and the others during faults.
      return connection.on("error", () => {});
    });
  }

  /** Sends a command with one key. Some are sent in a script, and some in a MULTI block. */
  async call(command: string, key: string, ...args: string[]): Promise<unknown> {
    const ready = this.#connections.filter(({ status }) => status === "ready");
    if (ready.length === 0) throw new OperationFailed("UNAVAILABLE", "no Redis port is connected");
    const connection = this.#random.pick(ready);
    const drawn = this.#random.fraction();
    try {
      if (drawn < SCRIPT_SHARE) return await connection.eval(SCRIPT, 1, key, command, ...args);
      if (drawn > SCRIPT_SHARE + BLOCK_SHARE) return await connection.call(command, key, ...args);
      const block = connection.multi().call(command, key, ...args);
      const [error, reply] = (await block.exec())![0]!;
      if (error !== null) throw error;
      return reply;
    } catch (error) {
      const { name, message } = error as Error;
      const code = name === "ReplyError" ? message.split(" ")[0]! : "OUTCOME_UNKNOWN";
      const host = this.#connections.indexOf(connection);
      throw new OperationFailed(code === "OOM" ? "DISK_FULL" : code, message, host);
    }
  }
}
