/**
 * The process that makes the calls of `dynamo.ts`. Its arguments are the path of a build's library
 * and the addresses of a cluster. Without addresses, it opens an embedded store.
 */
import { pathToFileURL } from "node:url";
import type * as gramme from "gramme";
import { VALUE } from "../stores/store.ts";

export interface Round {
  readonly operation: "put" | "get" | "linearizable put" | "linearizable get" | "transaction";
  readonly concurrency: number;
  readonly seconds: number;
}

const KEYS = 10_000;

const [library, ...cluster] = process.argv.slice(2);
const { open } = (await import(pathToFileURL(library!).href)) as typeof gramme;
const db = await open(cluster.length > 0 ? { cluster } : { memory: true });
const linearizable = db.bucket("linearizable");
for (const bucket of [db, linearizable]) {
  for (let first = 0; first < KEYS; first += 100) {
    await Promise.all(
      Array.from({ length: 100 }, (_, at) => bucket.put(`key:${first + at}`, VALUE)),
    );
  }
}
process.on("message", (round: Round) => void run(round).then((calls) => process.send!(calls)));
process.on("disconnect", () => process.exit());
process.send!(0);

async function run({ operation, concurrency, seconds }: Round): Promise<number> {
  const endsAt = performance.now() + seconds * 1_000;
  const bucket = operation.startsWith("linearizable") ? linearizable : db;
  let calls = 0;
  const callUntilEnd = async (): Promise<void> => {
    for (; performance.now() < endsAt; calls++) {
      const key = `key:${Math.floor(Math.random() * KEYS)}`;
      if (operation === "transaction") await copyWithinSlot(key);
      else if (operation.endsWith("put")) await bucket.put(key, VALUE);
      else if ((await bucket.get(key)) !== VALUE) throw new Error(`${key} is missing`);
    }
  };
  await Promise.all(Array.from({ length: concurrency }, callUntilEnd));
  return calls;
}

function copyWithinSlot(key: string): Promise<void> {
  return linearizable.transaction(async (tx) => tx.put(`{${key}}:copy`, await tx.get(key)));
}
