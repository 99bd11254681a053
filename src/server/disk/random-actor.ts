/**
 * Generates the actor ID under which a node issues dots. It is random so that no earlier boot or
 * other node has used it.
 */
import { randomBytes } from "node:crypto";
import type { ActorId } from "../../core/model/causality/actor.ts";

export function randomActorId(): ActorId {
  const bytes = randomBytes(8);
  return { high: bytes.readInt32BE(0), low: bytes.readInt32BE(4) };
}
