/**
 * The authentication steps of a handshake. A side that has a secret or requires tokens sends a
 * challenge before its handshake. The other steps follow both handshakes:
 *
 *     dialer              acceptor         client              acceptor
 *     │── proof ────────▶│                 │── token ────────▶│
 *     │◀──────── proof ──│                 │◀── token-accepted│
 *
 * Nodes exchange proofs of the cluster secret, even when one connects in the role of a client. The
 * dialer goes first, so connecting to a node yields nothing against which to test guesses. On a TLS
 * connection, certificates identify the nodes and the secret is not used.
 */
import { ByteWriter, EMPTY_BYTES } from "../../core/base/bytes.ts";
import {
  type AuthChallenge,
  type AuthMessage,
  encodeAuth,
  NONCE_BYTES,
  UNAUTHENTICATED,
} from "../../core/wire/auth-codec.ts";
import { beginFrame, endFrame, FRAME_KIND } from "../../core/wire/frame.ts";
import { encodeHandshake, type HandshakeMessage } from "../../core/wire/handshake.ts";
import type { ConnectionRejection } from "../../core/wire/rejection.ts";
import type { FrameSocket } from "./frame-socket.ts";
import { nodeCrypto } from "../auth/node-crypto.ts";

export type AuthStep = "pending" | "done" | ConnectionRejection;
type Side = "dialer" | "acceptor";

const NO_CHALLENGE: AuthChallenge = { kind: "challenge", nonce: EMPTY_BYTES, needsToken: false };

export class Authentication {
  readonly #frames: FrameSocket;
  readonly #side: Side;
  readonly #local: HandshakeMessage;
  readonly #key: Uint8Array | undefined;
  readonly #challenge: AuthChallenge;
  #remoteChallenge: AuthChallenge = NO_CHALLENGE;
  #transcript: Uint8Array = EMPTY_BYTES;
  /** The only message that is valid now. */
  #expected: AuthMessage["kind"] | undefined = "challenge";

  /** Sends the challenge, if one is needed, and the local handshake. */
  constructor(frames: FrameSocket, side: Side, local: HandshakeMessage) {
    this.#frames = frames;
    this.#side = side;
    this.#local = local;
    this.#key = frames.isEncrypted ? undefined : frames.auth?.clusterKey;
    const nonce = this.#key === undefined ? EMPTY_BYTES : nodeCrypto().randomBytes(NONCE_BYTES);
    const needsToken = side === "acceptor" && frames.auth?.tokens !== undefined;
    this.#challenge = { kind: "challenge", nonce, needsToken };
    if (nonce.length > 0 || needsToken) encodeAuth(frames.writer, this.#challenge);
    encodeHandshake(frames.writer, local);
  }

  /**
   * Continues after the remote handshake has passed the checks that need no trust. `body` is that
   * handshake as it was received.
   */
  onHandshake(remote: HandshakeMessage, body: Uint8Array): AuthStep {
    this.#expected = undefined;
    const { auth, isEncrypted } = this.#frames;
    const isDialer = this.#side === "dialer";
    const isClient = (isDialer ? this.#local : remote).role === "client";
    const { needsToken } = isDialer ? this.#remoteChallenge : this.#challenge;
    const hasRemoteSecret = this.#remoteChallenge.nonce.length > 0;
    const isFromNode = !isClient || (isDialer ? auth?.isNode === true : hasRemoteSecret);
    if (isFromNode && !isEncrypted) {
      if (this.#key !== undefined && hasRemoteSecret) return this.#startProofs(body);
      if (this.#key !== undefined || hasRemoteSecret) {
        return wrongSecret("only one of the two nodes has a cluster secret");
      }
      if (needsToken || auth?.tokens !== undefined) {
        return wrongSecret("a node with tokens accepts no peers without a secret or TLS");
      }
    }
    if (!isClient || !needsToken) return "done";
    if (isDialer) encodeAuth(this.#frames.writer, { kind: "token", token: auth?.token ?? "" });
    this.#expected = isDialer ? "token-accepted" : "token";
    return "pending";
  }

  /** Returns undefined if the message is out of order. */
  onMessage(message: AuthMessage): AuthStep | undefined {
    if (message.kind !== this.#expected) return undefined;
    this.#expected = undefined;
    switch (message.kind) {
      case "challenge":
        this.#remoteChallenge = { ...message, nonce: message.nonce.slice() };
        return "pending";
      case "proof":
        return this.#onProof(message.mac);
      case "token":
        return this.#onToken(message.token);
      case "token-accepted":
        return "done";
      case "forbidden":
        return undefined;
    }
  }

  /**
   * The transcript binds a proof to both nonces, and to the cluster, ids and roles. It contains the
   * remote handshake as it was received, because a newer release may append fields to it.
   */
  #startProofs(remoteBody: Uint8Array): AuthStep {
    const isDialer = this.#side === "dialer";
    const writer = new ByteWriter();
    const own = (): void => {
      encodeAuth(writer, this.#challenge);
      encodeHandshake(writer, this.#local);
    };
    const other = (): void => {
      encodeAuth(writer, this.#remoteChallenge);
      const frame = beginFrame(writer, FRAME_KIND.handshake);
      writer.raw(remoteBody);
      endFrame(writer, frame);
    };
    for (const write of isDialer ? [own, other] : [other, own]) write();
    this.#transcript = writer.finish();
    if (isDialer) this.#sendProof();
    this.#expected = "proof";
    return "pending";
  }

  #onProof(mac: Uint8Array): AuthStep {
    const isDialer = this.#side === "dialer";
    if (!nodeCrypto().timingSafeEqual(mac, this.#proofOf(isDialer ? "acceptor" : "dialer"))) {
      return wrongSecret("the two nodes have different cluster secrets");
    }
    if (!isDialer) this.#sendProof();
    return "done";
  }

  #sendProof(): void {
    encodeAuth(this.#frames.writer, { kind: "proof", mac: this.#proofOf(this.#side) });
  }

  /** The side is part of the input, so that a proof cannot be reflected to its sender. */
  #proofOf(side: Side): Uint8Array {
    return nodeCrypto()
      .createHmac("sha256", this.#key!)
      .update(side)
      .update(this.#transcript)
      .digest();
  }

  #onToken(secret: string): AuthStep {
    const frames = this.#frames;
    if (secret !== "" || !frames.hasNodeCertificate(this.#local.clusterId)) {
      const tokens = frames.auth!.tokens!;
      const token = tokens.find(secret);
      const client = { protocol: "native", address: frames.remote } as const;
      if (token === undefined) {
        tokens.recordFailedLogin(client, secret);
        const message =
          secret === "" ? "a token is required" : "the token is unknown, expired or revoked";
        return { code: UNAUTHENTICATED, message };
      }
      frames.access = tokens.accessFor(token, { client });
    }
    encodeAuth(frames.writer, { kind: "token-accepted" });
    return "done";
  }
}

function wrongSecret(problem: string): ConnectionRejection {
  const remedy = "give all nodes the same secret with --secret-file or GRAMME_SECRET";
  return { code: "WRONG_SECRET", message: `${problem}; ${remedy}` };
}
