/** Transfers and unique email addresses in sharded buckets. See docs/how-to/use-transactions.md. */
import { json, open } from "gramme";

await using db = await open({ memory: true });
const accounts = db.bucket("accounts", json<number>()).withKeys<string>();
const emails = db.bucket("emails", json<string>()).withKeys<string>();

/** Returns false if another account has the email address. */
function signUp(id: string, email: string, balance: number): Promise<boolean> {
  return db.transaction(async (tx) => {
    if (await tx.in(emails).has(email)) return false;
    tx.in(emails).put(email, id);
    tx.in(accounts).put(id, balance);
    return true;
  });
}

/** Returns false if an account is missing, or if `from` has too little money. */
function transfer(from: string, to: string, amount: number): Promise<boolean> {
  return accounts.transaction(async (tx) => {
    const [source, target] = await tx.getMany([from, to]);
    if (from === to || source === undefined || target === undefined) return false;
    if (source < amount) return false;
    tx.put(from, source - amount);
    tx.put(to, target + amount);
    return true;
  });
}

await signUp("ada", "ada@example.com", 100);
await signUp("bob", "bob@example.com", 0);

const signUps = await Promise.all(["eve", "evi"].map((id) => signUp(id, "eve@example.com", 0)));
console.log("accounts for one address:", signUps.filter(Boolean).length);

const transfers = await Promise.all(Array.from({ length: 5 }, () => transfer("ada", "bob", 30)));
console.log("transfers of 30 out of 100:", transfers.filter(Boolean).length);

// A transaction that only reads sees both accounts at one moment.
console.log("balances:", await accounts.transaction((tx) => tx.getMany(["ada", "bob"])));
