/** An in-memory store inside this process. It needs no server, files or network. */
import { GrammeError, json, open, text } from "gramme";

interface User {
  readonly name: string;
  readonly logins: number;
}

await using db = await open({ memory: true });

// The store itself is the default bucket. Keys are strings and values are JSON.
await db.put("welcome", "hello");
console.log(await db.get("welcome"));
console.log(await db.get("no such key"));

// A named bucket is linearizable, and has a value type. update() changes a value atomically.
const users = db.bucket("users", json<User>());
await users.put("ada", { name: "Ada", logins: 0 });
await users.update("ada", (user) => user && { ...user, logins: user.logins + 1 });
console.log(await users.get("ada"));

// A batch returns one result per operation. It is not a transaction.
const notes = db.bucket("notes", text);
const results = await notes.batch([
  { type: "put", key: "a", value: "first" },
  { type: "put", key: "b", value: "second" },
  { type: "delete", key: "c" },
]);
console.log(results.length, await notes.getMany(["a", "b", "c"]));
console.log(await notes.delete("a"), await notes.delete("a"));

// Errors have a stable code, and their message suggests the next step.
try {
  await users.get("");
} catch (error) {
  if (GrammeError.is(error, "INVALID_ARGUMENT")) console.log(error.message);
}
