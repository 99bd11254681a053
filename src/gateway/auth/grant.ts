/**
 * What somebody may do, in one line each:
 *
 *     read carts/*             get, scan and look in the bucket carts
 *     write carts/user:7*      put, delete and change keys there that begin so
 *     read *                   everywhere
 *     admin                    members, layout, hints, repair, backups
 *
 * To write is not to read: who may do both has both. To change a part of a value, as to count,
 * takes both, since the answer tells what was there. Nothing is forbidden by name, since what is
 * not allowed is not allowed.
 */
import { fromBinary, toBinary } from "../../core/base/utf8.ts";
import type { Operation } from "../../core/protocol/requests.ts";

export const DEEDS = ["read", "write", "admin"] as const;
export type Deed = (typeof DEEDS)[number];

export interface Grant {
  readonly deed: Deed;
  /** How the keys begin, "bucket/…", as a binary string like them; empty for all. */
  readonly under: string;
}

const DEEDS_OF: Readonly<Record<Operation, readonly Deed[]>> = {
  get: ["read"],
  look: ["read"],
  put: ["write"],
  delete: ["write"],
  change: ["read", "write"],
};
const LINE = /^(read|write) (?:\*|([A-Za-z0-9._-]{1,64}\/[^*]*)\*)$/;

/** Or the sentence that says what is wrong with it. */
export function parseGrant(line: string): Grant | { readonly problem: string } {
  if (line === "admin") return { deed: "admin", under: "" };
  const match = LINE.exec(line);
  if (match !== null) return { deed: match[1] as Deed, under: toBinary(match[2] ?? "") };
  const known = '"read *", "write carts/user:7*" or "admin"';
  return { problem: `a grant is written as ${known}, got ${JSON.stringify(line)}` };
}

export function formatGrant({ deed, under }: Grant): string {
  return deed === "admin" ? deed : `${deed} ${fromBinary(under)}*`;
}

/** What somebody does who asks for it: all of these he must be allowed. */
export function deedsOf(operation: Operation): readonly Deed[] {
  return DEEDS_OF[operation];
}

/** `under`: a key, or how all keys begin that are meant. */
export function allows(grants: readonly Grant[], deed: Deed, under: string): boolean {
  return grants.some((grant) => grant.deed === deed && under.startsWith(grant.under));
}
