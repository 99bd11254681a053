/**
 * A token: who somebody is, as a word that only he and whoever he shows it to know.
 *
 *     gramme_shop_Zk3u…        "gramme", a name, 256 random bits
 *
 * What is kept of it is a hash. The bits are drawn and not thought of, so a fast hash is enough:
 * there is nothing to guess.
 */
import { createHash, randomBytes, timingSafeEqual } from "node:crypto";
import type { Grant } from "./grant.ts";

const SECRET_BYTES = 32;
const NAME = /^[A-Za-z0-9.-]{1,64}$/;
const TOKEN = /^gramme_([A-Za-z0-9.-]{1,64})_[A-Za-z0-9_-]{43}$/;

export interface Token {
  readonly name: string;
  /** SHA-256 of the whole word, in hexadecimal digits. */
  readonly hash: string;
  readonly grants: readonly Grant[];
  /** In wall milliseconds; undefined when it stays good. */
  readonly expiresMs: number | undefined;
  /** Requests a second, at each door of each node; without it as many as come. */
  readonly rate?: number;
}

export function isTokenName(name: string): boolean {
  return NAME.test(name);
}

export function generateToken(name: string): string {
  return `gramme_${name}_${randomBytes(SECRET_BYTES).toString("base64url")}`;
}

/** Undefined for what is no token. */
export function tokenName(secret: string): string | undefined {
  return TOKEN.exec(secret)?.[1];
}

export function hashToken(secret: string): string {
  return createHash("sha256").update(secret).digest("hex");
}

export function matchesToken(token: Token, secret: string): boolean {
  return timingSafeEqual(Buffer.from(token.hash, "hex"), Buffer.from(hashToken(secret), "hex"));
}
