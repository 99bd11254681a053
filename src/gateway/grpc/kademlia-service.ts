/** An overlay by the words of Kademlia. What is found and stored goes the way of KV. */
import type { ServiceImpl } from "@connectrpc/connect";
import { BUCKET_DEFAULT } from "../../client/api/buckets.ts";
import { keyIn } from "../../client/request/user-key.ts";
import type { Backstage } from "../backend/backstage.ts";
import { bucketFor, contextIn, optionsIn } from "./call-terms.ts";
import type { Kademlia } from "./generated/gramme/v1/kademlia_pb.ts";

export function kademlia(backstage: Backstage): ServiceImpl<typeof Kademlia> {
  return {
    findNode: ({ bucket, key }) => {
      const { overlay } = backstage;
      const { id: node, address } = overlay.status();
      const closest = overlay.contactsNear(keyIn(bucket || BUCKET_DEFAULT, key));
      return {
        responder: { node, address },
        closest: closest.map((contact) => ({ node: contact.node, address: contact.address })),
      };
    },
    findValue: async ({ bucket, key, terms }, scope) => {
      const from = bucketFor(backstage, { bucket, terms }, scope);
      const { values, context, receipt } = await from.getSiblings(key, optionsIn(terms, scope));
      return { values: [...values], context: context.bytes, receipt };
    },
    store: async ({ bucket, key, value, context: seen, terms }, scope) => {
      const into = bucketFor(backstage, { bucket, terms }, scope);
      const options = { ...optionsIn(terms, scope), ...contextIn(seen) };
      const { context, receipt } = await into.put(key, value, options);
      return { context: context.bytes, receipt };
    },
  };
}
