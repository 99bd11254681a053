/**
 * Injected bugs in the Paxos register. Each omits one rule of the protocol, and the linearizability
 * checker (`linearizability`) must detect it. Like those in `sim/mutations`, each is patched in for
 * the duration of a test.
 */
import { Acceptor } from "#src/core/cluster/register/acceptor.ts";
import { JointQuorum } from "#src/core/cluster/register/joint-quorum.ts";
import { Proposal } from "#src/core/cluster/register/proposal.ts";
import { PromiseSet } from "#src/core/cluster/register/promise-set.ts";
import type { RegisterContent } from "#src/core/cluster/register/content.ts";
import type { Undo } from "../../support/simulator/bugs/patch.ts";
import { patchGetter, patchMethod, undoAll } from "../../support/simulator/bugs/patch.ts";
import { AcceptorProcess } from "./acceptor-process.ts";
import type { RegisterScenarioOptions } from "./register-options.ts";
import { RegisterWorld } from "./register-world.ts";

export interface RegisterBug {
  readonly description: string;
  readonly apply: () => Undo;
  /** Adjusts the drawn options so that the bug shows often. */
  readonly adjustOptions?: (options: RegisterScenarioOptions) => RegisterScenarioOptions;
}

export const REGISTER_BUGS: ReadonlyMap<string, RegisterBug> = new Map<string, RegisterBug>([
  [
    "duplicate-acks-counted",
    {
      description: "a majority counts responses instead of distinct acceptors",
      apply: repliesCounted,
      adjustOptions: (options) => ({ ...options, duplicateRate: 0.3 }),
    },
  ],
  [
    "responds-before-durable",
    {
      description: "an acceptor responds before its state is durable",
      apply: respondsBeforeDurable,
      adjustOptions: (options) => ({ ...options, syncMsMean: 5, faultMsMean: 5, downMsMean: 1 }),
    },
  ],
  [
    "unknown-reported-unavailable",
    {
      description: "an unknown outcome is reported as having had no effect",
      apply: unknownReportedUnavailable,
    },
  ],
  [
    "promises-broken",
    {
      description: "an acceptor accepts a ballot below its promise",
      apply: promisesBroken,
    },
  ],
  [
    "unchosen-value-returned",
    {
      description: "a value accepted by a minority is returned without another accept round",
      apply: () => patchGetter(PromiseSet.prototype, "isChosen", () => true),
    },
  ],
  [
    "operation-history-ignored",
    {
      description: "a retried change is applied twice",
      apply: historyIgnored,
    },
  ],
  [
    "no-joint-quorum",
    {
      description: "the old voters are ignored during a change of voters",
      apply: oneSetOfTwo,
      adjustOptions: (options) => ({
        ...options,
        changesAcceptors: true,
      }),
    },
  ],
]);

function repliesCounted(): Undo {
  const counts = new WeakMap<JointQuorum, number>();
  return undoAll([
    patchMethod(
      JointQuorum.prototype,
      "accept",
      (original) =>
        function (this: JointQuorum, acceptor) {
          counts.set(this, (counts.get(this) ?? 0) + 1);
          original.call(this, acceptor);
        },
    ),
    patchGetter(JointQuorum.prototype, "isMet", function () {
      return (counts.get(this) ?? 0) >= this.shortfall.needed;
    }),
  ]);
}

function respondsBeforeDurable(): Undo {
  return patchMethod(
    AcceptorProcess.prototype,
    "whenDurable",
    (original) =>
      function (this: AcceptorProcess, durable) {
        original.call(this, () => {});
        durable();
      },
  );
}

function unknownReportedUnavailable(): Undo {
  const original = Object.getOwnPropertyDescriptor(Proposal.prototype, "outcome")!;
  return patchGetter(Proposal.prototype, "outcome", function () {
    const outcome = original.get!.call(this) as Proposal["outcome"];
    if (outcome?.kind !== "unknown") return outcome;
    return { kind: "unavailable", needed: 2, got: 1 } as const;
  });
}

function promisesBroken(): Undo {
  return patchMethod(
    Acceptor.prototype,
    "accept",
    (original) =>
      function (this: Acceptor, vote, request) {
        const withoutPromise = vote === undefined ? vote : { ...vote, promise: vote.accepted };
        return original.call(this, withoutPromise, request);
      },
  );
}

function oneSetOfTwo(): Undo {
  return patchMethod(
    RegisterWorld.prototype,
    "acceptorSet",
    (original) =>
      function (this: RegisterWorld, epoch) {
        const { voters } = original.call(this, epoch);
        return { epoch, voters: voters.slice(-1) };
      },
  );
}

function historyIgnored(): Undo {
  const original = Object.getOwnPropertyDescriptor(PromiseSet.prototype, "content")!;
  return patchGetter(PromiseSet.prototype, "content", function () {
    return { ...(original.get!.call(this) as RegisterContent), operations: [] };
  });
}
