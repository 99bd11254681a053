/** The audit events of access control. They name tokens and buckets, but never secrets or keys. */
import type { RequestClient } from "../../core/protocol/request-client.ts";

/** The fields with which an audit event says who has acted, and from where. */
export type ClientFields = Pick<RequestClient, "protocol" | "address" | "token">;

export type AccessEvent = ClientFields &
  (
    | { readonly kind: "login-failed"; readonly problem: string }
    | {
        readonly kind: "permission-refused";
        /** The command, route, method or operation. */
        readonly action: string;
        readonly bucket: string | undefined;
        readonly problem: string;
      }
  );

export function clientFields({ protocol, address, token }: RequestClient): ClientFields {
  return { protocol, address, token };
}
