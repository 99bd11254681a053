/** Counters, sets, maps and sorted sets: the calls of the client library, one by one. */
import type { ServiceImpl } from "@connectrpc/connect";
import type { Bucket } from "../../client/api/bucket.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { UserKey } from "../../client/request/user-key.ts";
import type { Backstage } from "../backend/backstage.ts";
import { bucketFor, type CallScope, optionsIn } from "./call-terms.ts";
import type { Terms } from "./generated/gramme/v1/call_pb.ts";
import type {
  Counters,
  Maps,
  Place,
  Sets,
  SortedSets,
} from "./generated/gramme/v1/collections_pb.ts";

interface Placed {
  readonly place?: Place | undefined;
  readonly terms?: Terms | undefined;
}

/** The bucket that is meant, and the key in it. */
function placeIn(
  backstage: Backstage,
  { place, terms }: Placed,
  scope: CallScope,
): { readonly bucket: Bucket<Uint8Array>; readonly key: UserKey } {
  if (place === undefined) {
    throw new GrammeError("INVALID_ARGUMENT", "the call names no place", {
      hint: "Say in which bucket, and under which key",
    });
  }
  return { bucket: bucketFor(backstage, { bucket: place.bucket, terms }, scope), key: place.key };
}

export function counters(backstage: Backstage): ServiceImpl<typeof Counters> {
  const at = (asked: Placed, scope: CallScope): ReturnType<Bucket<Uint8Array>["counter"]> => {
    const { bucket, key } = placeIn(backstage, asked, scope);
    return bucket.counter(key);
  };
  return {
    add: async (asked, scope) => {
      const { amount = 1, terms } = asked;
      return { value: await at(asked, scope).add(amount, optionsIn(terms, scope)) };
    },
    get: async (asked, scope) => {
      return { value: await at(asked, scope).value(optionsIn(asked.terms, scope)) };
    },
    reset: async (asked, scope) => {
      await at(asked, scope).reset(optionsIn(asked.terms, scope));
      return {};
    },
  };
}

export function sets(backstage: Backstage): ServiceImpl<typeof Sets> {
  const at = (asked: Placed, scope: CallScope): ReturnType<Bucket<Uint8Array>["set"]> => {
    const { bucket, key } = placeIn(backstage, asked, scope);
    return bucket.set(key);
  };
  return {
    add: async (asked, scope) => {
      return { added: await at(asked, scope).add(asked.members, optionsIn(asked.terms, scope)) };
    },
    remove: async (asked, scope) => {
      return {
        removed: await at(asked, scope).delete(asked.members, optionsIn(asked.terms, scope)),
      };
    },
    get: async (asked, scope) => {
      return { members: [...(await at(asked, scope).members(optionsIn(asked.terms, scope)))] };
    },
  };
}

export function maps(backstage: Backstage): ServiceImpl<typeof Maps> {
  const at = (asked: Placed, scope: CallScope): ReturnType<Bucket<Uint8Array>["map"]> => {
    const { bucket, key } = placeIn(backstage, asked, scope);
    return bucket.map(key);
  };
  return {
    set: async (asked, scope) => {
      await at(asked, scope).set(asked.field, asked.value, optionsIn(asked.terms, scope));
      return {};
    },
    add: async (asked, scope) => {
      const { field, amount, terms } = asked;
      return { value: await at(asked, scope).add(field, amount, optionsIn(terms, scope)) };
    },
    remove: async (asked, scope) => {
      return { existed: await at(asked, scope).delete(asked.field, optionsIn(asked.terms, scope)) };
    },
    get: async (asked, scope) => {
      const fields = await at(asked, scope).entries(optionsIn(asked.terms, scope));
      return { fields: Object.fromEntries(fields) };
    },
  };
}

export function sortedSets(backstage: Backstage): ServiceImpl<typeof SortedSets> {
  const at = (asked: Placed, scope: CallScope): ReturnType<Bucket<Uint8Array>["sortedSet"]> => {
    const { bucket, key } = placeIn(backstage, asked, scope);
    return bucket.sortedSet(key);
  };
  return {
    set: async (asked, scope) => {
      await at(asked, scope).set(asked.member, asked.score, optionsIn(asked.terms, scope));
      return {};
    },
    add: async (asked, scope) => {
      const { member, amount, terms } = asked;
      return { score: await at(asked, scope).add(member, amount, optionsIn(terms, scope)) };
    },
    remove: async (asked, scope) => {
      return {
        existed: await at(asked, scope).delete(asked.member, optionsIn(asked.terms, scope)),
      };
    },
    get: async (asked, scope) => {
      const { reverse, limit, terms } = asked;
      const order = { reverse, ...(limit === 0 ? {} : { limit }) };
      const entries = await at(asked, scope).entries(order, optionsIn(terms, scope));
      return { members: entries.map(([member, score]) => ({ member, score })) };
    },
  };
}
