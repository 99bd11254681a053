/**
 * Tells a client that knows slots where a key is at home, now and then.
 *
 * Any member serves any key, so nothing has to be refused. But a client whose map is old goes on
 * taking the longer way, and few ask for a new map by themselves: a `MOVED` makes them. It is told
 * once in a while, and only when the home has just been heard: nobody is sent to a node that is
 * gone, or back and forth.
 */
import { keyIn } from "../../../client/request/user-key.ts";
import { slotOf } from "../../../core/model/ring/slot.ts";
import { formatAddress } from "../../../net/tcp/address.ts";
import type { Given } from "./command.ts";
import { keysIn } from "./command.ts";
import { bucketOf } from "./keyspace.ts";
import { Failure } from "../resp/reply.ts";
import type { Session } from "./session.ts";

const TOLD_AGAIN_MS = 1_000;

export function homeHint(session: Session, given: Given): Failure | undefined {
  const { slots } = session.server;
  if (slots === undefined || performance.now() - session.toldHomeAt < TOLD_AGAIN_MS) {
    return undefined;
  }
  const [key] = keysIn(given);
  if (key === undefined) return undefined;
  const slot = slotOf(keyIn(bucketOf(0), key));
  const home = slots.homeElsewhere(slot);
  if (home === undefined) return undefined;
  session.toldHomeAt = performance.now();
  return new Failure(`MOVED ${slot} ${formatAddress(home)}`);
}
