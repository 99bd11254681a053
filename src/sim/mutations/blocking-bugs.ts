/** Injected bugs in key watches and blocking pops. */
import { decodeMutation, encodeMutation } from "../../core/model/crdt/mutation.ts";
import { Node } from "../../core/node/node.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { KeyWatches } from "../../core/replication/key-watch/key-watches.ts";
import { withBlocking } from "../runner/command-run.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod } from "./patch.ts";

export const BLOCKING_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "pop-without-claim",
    {
      description: "a blocking pop removes its element before the client has it",
      checker: "queues",
      apply: () =>
        patchMethod(Node.prototype, "request", (original) => {
          return function (this: Node, now, requests) {
            return original.call(this, now, requests.map(withoutClaims));
          };
        }),
      provoke: withBlocking,
    },
  ],
  [
    "watch-only-local",
    {
      description: "a node wakes its blocked clients only for the rows that it stores itself",
      checker: "wake-ups",
      apply: () => patchMethod(KeyWatches.prototype, "receive", () => () => {}),
      provoke: withBlocking,
    },
  ],
  [
    "claims-not-rechecked",
    {
      description: "a blocked client waits for a write, although a claim expires without one",
      checker: "wake-ups",
      apply: () =>
        patchMethod(KeyWatches.prototype, "execute", (original) => {
          return function (this: KeyWatches, now, key, action) {
            if (action !== "recheck") original.call(this, now, key, action);
          };
        }),
      provoke: withBlocking,
    },
  ],
]);

function withoutClaims(request: ClientRequest): ClientRequest {
  const step = request.operation === "mutate" ? decodeMutation(request.value)?.steps[0] : undefined;
  if (step?.kind !== "pop") return request;
  const steps = [{ kind: "pop", select: step.select }] as const;
  return { ...request, value: encodeMutation({ dataType: "list", steps }) };
}
