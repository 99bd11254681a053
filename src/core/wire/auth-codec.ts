/**
 * The messages that authenticate a connection (see `net/tcp/authentication.ts`), and the response
 * to a call that the client's token does not permit. Each message has its own frame kind.
 */
import { type ByteWriter, ByteReader } from "../base/bytes.ts";
import { type FrameKind, FRAME_KIND, encodeFrame } from "./frame.ts";
import { printableText } from "./rejection.ts";
import { MessageTable, binary, blob, bool, oneOf, u64, where } from "../codec/schema.ts";

export const NONCE_BYTES = 32;
const PROOF_BYTES = 32;
const TOKEN_BYTES_MAX = 256;

/** The rejection code for a client without a valid token. */
export const UNAUTHENTICATED = "UNAUTHENTICATED";

/** Precedes the handshake of a side that has a secret or requires tokens. */
export interface AuthChallenge {
  readonly kind: "challenge";
  /** Empty unless the sender uses the cluster secret on this connection. */
  readonly nonce: Uint8Array;
  readonly needsToken: boolean;
}

/** The index is the wire code. Append only. */
const CALL_KINDS = ["status", "admin", "bulk"] as const;

/** The node did not execute a call. A request for a key gets the outcome FORBIDDEN instead. */
export interface ForbiddenResponse {
  readonly kind: "forbidden";
  readonly call: (typeof CALL_KINDS)[number];
  /** The id of the request, or 0 for a status request. */
  readonly id: number;
  readonly message: string;
  /** Whether the token permits the call, but has exceeded its rate. */
  readonly isRateLimited: boolean;
}

export type AuthMessage =
  | AuthChallenge
  | { readonly kind: "proof"; readonly mac: Uint8Array }
  /** The token is empty if the client has none. */
  | { readonly kind: "token"; readonly token: string }
  | { readonly kind: "token-accepted" }
  | ForbiddenResponse;

const MESSAGES = new MessageTable<AuthMessage, FrameKind>({
  challenge: {
    code: FRAME_KIND.challenge,
    fields: {
      nonce: where(blob, ({ length }) => length === 0 || length === NONCE_BYTES),
      needsToken: bool,
    },
  },
  proof: {
    code: FRAME_KIND.proof,
    fields: { mac: where(blob, ({ length }) => length === PROOF_BYTES) },
  },
  token: { code: FRAME_KIND.token, fields: { token: binary(TOKEN_BYTES_MAX) } },
  "token-accepted": { code: FRAME_KIND.tokenAccepted, fields: {} },
  forbidden: {
    code: FRAME_KIND.forbidden,
    fields: { call: oneOf(CALL_KINDS), id: u64, message: printableText, isRateLimited: bool },
  },
});

export function encodeAuth(writer: ByteWriter, message: AuthMessage): void {
  encodeFrame(writer, MESSAGES, message);
}

/** Returns undefined if the body is malformed or the frame is of another kind. */
export function decodeAuth(
  kind: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): AuthMessage | undefined {
  return MESSAGES.readBody(new ByteReader(bytes, start, end), kind);
}
