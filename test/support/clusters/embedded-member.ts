/** An application with an embedded member. It writes one key when its node has joined again. */
import { type NodeEvent, open } from "gramme";

const options = JSON.parse(process.argv[2]!) as Parameters<typeof open>[0] & { node: object };
let onRemoved!: () => void;
const removed = new Promise<void>((resolve) => (onRemoved = resolve));
const store = await open({
  ...options,
  onEvent: ({ kind }: NodeEvent) => kind === "removed" && onRemoved(),
});
const bucket = store.bucket("items");
await bucket.put("before", 1, { timeoutMs: 60_000 });
process.once("SIGTERM", () => void store.close());
console.log("ready to be replaced");
await removed;
await bucket.put("after", 2, { timeoutMs: 60_000 });
const keys: unknown[] = [];
for await (const key of bucket.keys()) keys.push(key);
console.log(`${(await store.status())[0]!.id} lists ${keys.length} keys`);
