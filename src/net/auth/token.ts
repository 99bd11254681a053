/**
 * Bearer tokens: format, generation and hashing.
 *
 *     gramme_shop_Zk3u…        "gramme", a name, 256 random bits
 *
 * Only a hash of the token is stored. The secret is random rather than chosen by a person, so it
 * cannot be guessed and a fast hash is sufficient.
 */
import type { Grant } from "./grant.ts";
import { nodeCrypto } from "./node-crypto.ts";

const SECRET_BYTES = 32;
const NAME = /^[A-Za-z0-9.-]{1,64}$/;
const TOKEN = /^gramme_([A-Za-z0-9.-]{1,64})_[A-Za-z0-9_-]{43}$/;

export interface Token {
  readonly name: string;
  /** SHA-256 of the whole token string, in hex. */
  readonly hash: string;
  /**
   * The hash of a second valid token string, during a rotation. Both have one name, so a node
   * recognizes a call that a client resends with the other one.
   */
  readonly secondHash?: string;
  readonly grants: readonly Grant[];
  /** Expiry as Unix time in milliseconds, or undefined if the token never expires. */
  readonly expiresMs: number | undefined;
  /** Requests per second, counted separately by each port of each node. Unlimited if absent. */
  readonly rate?: number;
  /** The only database of a Redis connection with this token. The grants still apply. */
  readonly bucket?: string;
}

export function isTokenName(name: string): boolean {
  return NAME.test(name);
}

export function generateToken(name: string): string {
  return `gramme_${name}_${nodeCrypto().randomBytes(SECRET_BYTES).toString("base64url")}`;
}

/** Returns the name in a token string, or undefined if the string is malformed. */
export function tokenName(secret: string): string | undefined {
  return TOKEN.exec(secret)?.[1];
}

export function hashToken(secret: string): string {
  return nodeCrypto().createHash("sha256").update(secret).digest("hex");
}

/** Returns the 48 bits of `CallId.caller` for a token's name. It is slow, so keep the result. */
export function callerOf(name: string): number {
  return nodeCrypto().createHash("sha256").update(name).digest().readUIntBE(0, 6);
}

/** Returns the hash of the token that belongs to this token string, if it has one. */
export function matchingHash({ hash, secondHash }: Token, secret: string): string | undefined {
  const presented = Buffer.from(hashToken(secret), "hex");
  return [hash, secondHash].find((each) => {
    return each !== undefined && nodeCrypto().timingSafeEqual(Buffer.from(each, "hex"), presented);
  });
}
