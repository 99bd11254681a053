/** Commands that publish to channels, and listen to them. */
import { binaryToBytes, bytesToBinary } from "../../../core/base/utf8.ts";
import { type ChannelKind, CHANNELS } from "../session/channels.ts";
import { type Command, keyless, type Run } from "../session/command.ts";
import { Glob } from "../session/glob.ts";
import { Refusal } from "../resp/refusal.ts";
import { Pushes, type Reply } from "../resp/reply.ts";
import type { Session } from "../session/session.ts";

const NAME_BYTES_MAX = 1_024;
/** Channels of one connection, patterns of all: each message is held against every one. */
const SUBSCRIPTIONS_MAX = { "": 65_536, s: 65_536, p: 1_024 };
const LISTENS = { flags: ["pubsub", "no_multi"], isAlone: true } as const;
const PUBLISHES = {
  flags: ["pubsub"],
  // Whoever hears it expects what was written before it to be there.
  isAlone: true,
  concurrently: "Told once at most, at all nodes; in order as far as it goes through one node.",
} as const;

export const SUBSCRIPTION_COMMANDS: readonly Command[] = [
  keyless("publish", 3, "Tells all who listen; answers how many do here.", publish(""), PUBLISHES),
  keyless("subscribe", -2, "Listens to channels.", subscribe(""), LISTENS),
  keyless("unsubscribe", -1, "Ends that, for some or all.", unsubscribe(""), LISTENS),
  keyless("psubscribe", -2, "Listens to channels that match.", subscribe("p"), LISTENS),
  keyless("punsubscribe", -1, "Ends that, for some or all.", unsubscribe("p"), LISTENS),
  keyless("spublish", 3, "As PUBLISH, for shard channels.", publish("s"), PUBLISHES),
  keyless("ssubscribe", -2, "Listens to shard channels, at any node.", subscribe("s"), LISTENS),
  keyless("sunsubscribe", -1, "Ends that, for some or all.", unsubscribe("s"), LISTENS),
  keyless("pubsub|channels", -2, "Channels that somebody listens to here.", listed("")),
  keyless("pubsub|numsub", -2, "How many listen to each of them here.", counted("")),
  keyless("pubsub|shardchannels", -2, "As PUBSUB CHANNELS, for shard channels.", listed("s")),
  keyless("pubsub|shardnumsub", -2, "As PUBSUB NUMSUB, for shard channels.", counted("s")),
  keyless("pubsub|numpat", 2, "How many patterns are listened to here.", ({ server }) => {
    return server.channels.names("p").length;
  }),
];

function publish(kind: "" | "s"): Run {
  return (session, words) => {
    const channel = nameIn(words[1]!);
    session.refuseUnlessAllowed("write", CHANNELS + channel);
    return session.server.channels.publish(kind, channel, words[2]!);
  };
}

function subscribe(kind: ChannelKind): Run {
  return async (session, words) => {
    const { channels } = session.server;
    if (session.transaction !== undefined) throw new Refusal("ERR not allowed inside MULTI");
    const before = kind === "p" ? channels.names(kind).length : session.subscriptions[kind].size;
    const [count, max] = [before + words.length - 1, SUBSCRIPTIONS_MAX[kind]];
    if (count > max) throw new Refusal(`ERR that would be ${count} subscriptions, at most ${max}`);
    const names = words.slice(1).map(nameIn);
    for (const name of names) {
      session.refuseUnlessAllowed("read", CHANNELS + (kind === "p" ? new Glob(name).prefix : name));
    }
    await channels.listen();
    const told = names.map((name) => {
      // Of one that is gone meanwhile nobody would take it back.
      if (!session.isLeaving) channels.add(session, kind, name);
      return confirmation(session, kind, "subscribe", name);
    });
    return new Pushes(told);
  };
}

function unsubscribe(kind: ChannelKind): Run {
  return (session, words) => {
    const names = words.length > 1 ? words.slice(1).map(nameIn) : [...session.subscriptions[kind]];
    const told = names.map((name) => {
      session.server.channels.remove(session, kind, name);
      return confirmation(session, kind, "unsubscribe", name);
    });
    return new Pushes(told.length > 0 ? told : [confirmation(session, kind, "unsubscribe")]);
  };
}

function confirmation(session: Session, kind: ChannelKind, what: string, name?: string): Reply[] {
  const { "": channels, p, s } = session.subscriptions;
  const left = kind === "s" ? s.size : channels.size + p.size;
  return [kind + what, name === undefined ? null : binaryToBytes(name), left];
}

function listed(kind: ChannelKind): Run {
  return (session, words) => {
    const glob = new Glob(words[2] === undefined ? "*" : nameIn(words[2]));
    const isShown = (name: string): boolean =>
      glob.matches(name) && session.may("read", CHANNELS + name);
    return session.server.channels
      .names(kind)
      .filter(isShown)
      .map((name) => binaryToBytes(name));
  };
}

function counted(kind: ChannelKind): Run {
  return (session, words) =>
    words.slice(2).flatMap((word): Reply[] => {
      const name = nameIn(word);
      session.refuseUnlessAllowed("read", CHANNELS + name);
      return [word, session.server.channels.countOf(kind, name)];
    });
}

function nameIn(word: Uint8Array): string {
  if (word.length <= NAME_BYTES_MAX) return bytesToBinary(word);
  throw new Refusal(`ERR the channel has ${word.length} bytes, at most ${NAME_BYTES_MAX}`);
}
