/** What Redis has no words for: how many owners count, concurrent values, and who has answered. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Done } from "../../../client/request/call.ts";
import { Context } from "../../../client/request/context.ts";
import { throughLanes } from "../../../client/request/lanes.ts";
import { receiptOf } from "../../../client/request/receipt.ts";
import { keyIn } from "../../../client/request/user-key.ts";
import { bitCount } from "../../../core/replication/coordinator/quorum.ts";
import { type ClientRequest, clientRequest } from "../../../core/protocol/requests.ts";
import { Ask, type Command, keyless, reads, writes } from "../session/command.ts";
import type { Words } from "../resp/command-reader.ts";
import { lookForCopies } from "../session/copies.ts";
import { Refusal, SYNTAX_ERROR } from "../resp/refusal.ts";
import { OK, type Reply } from "../resp/reply.ts";
import type { Session } from "../session/session.ts";
import { termIn } from "../session/terms.ts";
import { countOf, integerOf, textOf } from "../resp/word.ts";

const ALONE = { isAlone: true } as const;
const SEEN = { concurrently: "What the context has not seen stays, as a sibling." };
const LOOK_MS_MAX = 500;

export const CONSISTENCY_COMMANDS: readonly Command[] = [
  keyless("wait", 3, "Waits until so many owners beside one hold the last 128 writes.", wait, {
    ...ALONE,
    flags: ["blocking"],
  }),
  keyless("gramme.terms", -1, "Shows or sets the terms of this connection.", terms, ALONE),
  keyless("gramme.bucket", 2, "As SELECT, for a bucket of any name.", chooseBucket, ALONE),
  keyless("gramme.receipt", 1, "Who stood behind the last answer.", receipt, ALONE),
  reads("gramme.siblings", 2, "A context, and all concurrent values, newest first.", siblings),
  writes("gramme.put", 4, "Key, value, context: replaces what that has seen.", put, SEEN),
  writes("gramme.del", 3, "Key, context: deletes what that has seen.", remove, SEEN),
];

async function wait(session: Session, words: Words): Promise<Reply> {
  const { server, receipts } = session;
  const { ownersEach } = server.layout();
  const wanted = Math.min(ownersEach, integerOf(words[1]) + 1);
  const endsAt = performance.now() + (countOf(words[2]) || Infinity);
  for (let pauseMs = 0; ; pauseMs = Math.min(LOOK_MS_MAX, 2 * pauseMs + 1)) {
    const lacking = receipts.writes.filter(({ held }) => bitCount(held) < wanted);
    const leftMs = Math.ceil(endsAt - performance.now());
    // A register has a majority, always, and is brought to nobody else.
    const isOver = session.isLeaving || session.hasSaidAll || session.terms.mode === "cas";
    if (lacking.length === 0 || leftMs <= 0 || isOver) break;
    if (pauseMs > 0) await sleep(Math.min(pauseMs, leftMs));
    const timeoutMs = Math.min(leftMs, LOOK_MS_MAX);
    await throughLanes(lacking, (each) => lookForCopies(server.line, each, ownersEach, timeoutMs));
  }
  return (
    Math.max(1, Math.min(ownersEach, ...receipts.writes.map(({ held }) => bitCount(held)))) - 1
  );
}

function terms(session: Session, words: Words): Reply {
  let chosen = session.terms;
  if (words.length === 1) {
    return new Map(Object.entries(chosen).map(([name, value]) => [name, String(value)]));
  }
  if (words.length % 2 === 0) throw new Refusal(SYNTAX_ERROR);
  for (let at = 1; at < words.length; at += 2) {
    chosen = { ...chosen, ...termIn(words[at]!, words[at + 1]!) };
  }
  session.terms = chosen;
  return OK;
}

function chooseBucket(session: Session, words: Words): Reply {
  const bucket = textOf(words[1]!);
  keyIn(bucket, "any");
  session.bucket = bucket;
  return OK;
}

function receipt({ receipts: { last } }: Session): Reply {
  return last === undefined ? null : new Map<Reply, Reply>(Object.entries(receiptOf(last)));
}

function siblings({ bucket }: Session, words: Words): Ask {
  return new Ask(clientRequest({ operation: "get", key: keyIn(bucket, words[1]!) }), (done) => {
    return [contextOf(done), done.kind === "found" ? done.siblings.map(({ value }) => value) : []];
  });
}

function put(session: Session, words: Words): Ask {
  const request = clientRequest({ operation: "put", value: words[2]!, ...seenIn(session, words) });
  return new Ask(request, contextOf);
}

function remove(session: Session, words: Words): Ask {
  const request = clientRequest({ operation: "delete", ...seenIn(session, words) });
  return new Ask(request, (done) => (done.kind === "deleted" && done.existed ? 1 : 0));
}

function seenIn({ bucket }: Session, words: Words): Pick<ClientRequest, "key" | "context"> {
  return { key: keyIn(bucket, words[1]!), context: Context.parse(textOf(words.at(-1)!)).bytes };
}

function contextOf({ context }: Done): string {
  return new Context(context).toString();
}
