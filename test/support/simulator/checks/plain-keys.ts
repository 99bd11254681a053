/**
 * Hides the keys of commands from a checker. The checkers of versions and quorums assume that each
 * stored value comes from one put of the history, which holds only for the other keys.
 */
import type { CheckerFactory, RunView } from "#src/sim/cluster/checker.ts";
import { isCommandKey } from "#src/sim/cluster/commands.ts";
import type { Observer } from "#src/sim/cluster/observer.ts";

export function onPlainKeys(factory: CheckerFactory): CheckerFactory {
  return (run) => {
    const contents: RunView["contents"] = (node) => run.contents(node).filter(isPlain);
    const view = new Proxy(run, {
      get: (_, name: keyof RunView) => {
        if (name === "keys") return run.keys.filter((key) => !isCommandKey(key));
        if (name === "contents") return contents;
        const member = run[name];
        return typeof member === "function" ? member.bind(run) : member;
      },
    });
    const checker = factory(view);
    return {
      id: checker.id,
      rule: checker.rule,
      observer: filtered(checker.observer ?? {}),
      get checked() {
        return checker.checked;
      },
      get skipped() {
        return checker.skipped;
      },
      finish: () => checker.finish(view),
    };
  };
}

function filtered(hooks: Observer): Observer {
  return {
    ...hooks,
    ...(hooks.onEvent && {
      onEvent: (node, event, at) => isPlain(event) && hooks.onEvent!(node, event, at),
    }),
    onHint: (node, write, at) => isPlain(write) && hooks.onHint?.(node, write, at),
    onRejected: (node, write) => isPlain(write) && hooks.onRejected?.(node, write),
    onPersist: (node, writes, ...rest) => hooks.onPersist?.(node, writes.filter(isPlain), ...rest),
    ...(hooks.onSend && {
      onSend: (from, to, message, at) => isPlain(message) && hooks.onSend!(from, to, message, at),
    }),
    ...(hooks.onReceive && {
      onReceive: (from, to, message, at) =>
        isPlain(message) && hooks.onReceive!(from, to, message, at),
    }),
  };
}

function isPlain(subject: object): boolean {
  return !("key" in subject && typeof subject.key === "string" && isCommandKey(subject.key));
}
