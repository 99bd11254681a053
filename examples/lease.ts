/** A lease with a fencing token. See docs/how-to/locks-and-leases.md. */
import { setTimeout as sleep } from "node:timers/promises";
import { GrammeError, open, text } from "gramme";

await using db = await open({ memory: true });
const leases = db.bucket("leases", text);

interface Lease {
  readonly version: string;
  readonly fencingToken: number;
}

/** Acquires the lease, or renews `held`. Returns undefined if the caller does not hold it. */
async function acquire(holder: string, ttlMs: number, held?: Lease): Promise<Lease | undefined> {
  const condition = held === undefined ? { ifAbsent: true } : { ifVersion: held.version };
  try {
    const { version, fencingToken } = await leases.put("report", holder, { ...condition, ttlMs });
    return { version, fencingToken };
  } catch (error) {
    if (GrammeError.is(error, "CONFLICT")) return undefined;
    throw error;
  }
}

// The protected resource rejects tokens below the highest one that it has seen.
let highestToken = 0;
function write({ fencingToken }: Lease): boolean {
  highestToken = Math.max(highestToken, fencingToken);
  return fencingToken === highestToken;
}

let alice = (await acquire("alice", 30_000))!;
let bob = await acquire("bob", 30_000);
console.log("alice holds the lease, and bob must wait:", bob === undefined);

// Alice renews for a short time and then stalls, so her lease expires.
alice = (await acquire("alice", 50, alice))!;
while ((bob = await acquire("bob", 30_000)) === undefined) await sleep(20);
console.log("bob took over with a higher token:", bob.fencingToken > alice.fencingToken);
write(bob);

console.log("alice can renew:", (await acquire("alice", 30_000, alice)) !== undefined);
console.log("alice can write:", write(alice));
console.log("bob can write:", write(bob));

await leases.delete("report", { ifVersion: bob.version });
