/**
 * How a node comes to a cluster that is there already: it asks members for their layout, until that
 * names it.
 *
 *     n3 ─ layout? ─▶ n0     7, of n0 n1 n2: it waits, and says what an operator can do
 *                            or, with `auto`, asks to be added itself
 *     n3 ─ layout? ─▶ n0     8, of n0 n1 n2 n3: it begins, as a member without rows
 *
 * It is no peer of anybody meanwhile, and asks as clients do. Who was removed once is told so, and
 * ends: an id is used once.
 */
import type { LayoutAnswer } from "../../core/cluster/rebalance/admin.ts";
import type { Layout, LayoutNode } from "../../core/model/ring/layout.ts";
import { Layout as Layouts } from "../../core/model/ring/layout.ts";
import { goalOf } from "../../core/model/ring/planned-change.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Plant } from "../../net/tcp/frame-socket.ts";
import { type Address, parseAddress } from "../../net/tcp/address.ts";
import type { CheckedSettings } from "../config/cluster-settings.ts";
import type { Founding } from "./founding.ts";
import type { HostFact } from "../runtime/host-fact.ts";
import { endpointsOf, type NameSource } from "../transport/names.ts";
import {
  type Answer,
  LAYOUT,
  layoutOrder,
  NodeQuestion,
  type Question,
  STATUS,
} from "../transport/node-question.ts";
import { parseSeed } from "../config/seed.ts";
import { StoppedWaiting } from "./settle-rows.ts";
import { SettingsError } from "../config/settings-error.ts";

export interface JoinSetup {
  readonly settings: CheckedSettings;
  /** How others reach this node. */
  readonly address: string;
  readonly plant: Plant;
  readonly names: NameSource;
  readonly signal: AbortSignal | undefined;
  readonly onFact: ((fact: HostFact) => void) | undefined;
  /** Of a cluster that may have to be founded first. */
  readonly founding: Founding | undefined;
}

const ASK_EVERY_MS = 500;
/** Voters have five seconds to agree. */
const ORDER_TIMEOUT_MS = 10_000;
const PROBLEMS_TOLD = 3;

/** Throws for a node that was removed. */
export function refuseRemoved({ clusterId, epoch, removed }: Layout, id: NodeId): void {
  if (!removed.includes(id)) return;
  const problem = `${id} was removed from cluster ${clusterId}, which is at epoch ${epoch} now`;
  const hint = "an id is used once: start it under another one, with an empty directory";
  throw new SettingsError("id", id, problem, hint);
}

/**
 * A layout that names this node. Rejects with StoppedWaiting, or with a SettingsError when it never
 * will.
 */
export async function joinedLayout(setup: JoinSetup): Promise<Layout> {
  const { settings, signal, onFact, founding } = setup;
  const { id, clusterId } = settings;
  let said = "";
  for (;;) {
    const survey = await ask(setup);
    if (signal?.aborted === true) throw new StoppedWaiting("stopped while it waited");
    const { layout } = survey;
    const known = layout?.node(id);
    if (known !== undefined) {
      founding?.begin();
      await refuseTwin(setup, known);
      return layout!;
    }
    if (layout !== undefined) refuseRemoved(layout, id);
    if (layout === undefined && survey.isElsewhere) {
      const problem = `who is there is of another cluster: ${survey.problem}`;
      throw new SettingsError("clusterId", clusterId, problem, "name it, or other places in join");
    }
    const founded = survey.isFounded ? undefined : founding?.verdict(survey.problem);
    if (founded instanceof Layouts) return founded;
    const waits =
      layout === undefined
        ? (founded ?? `nobody can be asked for the layout: ${survey.problem}`)
        : settings.auto
          ? await askToBeAdded(setup, survey.at!, layout)
          : `${id} is no member of cluster ${clusterId} yet: ` +
            `gramme layout apply --add ${wordOf(memberOf(setup))}`;
    if (waits !== "" && waits !== said) onFact?.({ kind: "join-waits", waits });
    said = waits;
    await rest(signal);
  }
}

/**
 * Of two nodes with one id the younger boot counts, and the other ends: who comes without rows must
 * not be taken for a member that serves.
 */
async function refuseTwin(setup: JoinSetup, { id, address }: LayoutNode): Promise<void> {
  const at = parseAddress(address);
  if ("problem" in at || address === setup.address) return;
  const answer = await question(setup, LAYOUT, at, setup.settings.limits.greetingTimeoutMs, id);
  if ("problem" in answer) return;
  const problem = `${id} is a member already, and runs at ${address}`;
  throw new SettingsError("id", id, problem, "choose another one, or stop that node first");
}

/**
 * What a node goes by that has not heard of its cluster yet: it owns nothing there, and the first
 * layout that it is told is kept before it follows it. Before the very first one there is none.
 */
export function layoutBefore(told: Layout, self: NodeId): Layout {
  const { clusterId, strategy, partitionCount, epoch } = told;
  if (epoch === 1) return told;
  const other = told.nodes.find(({ id }) => id !== self);
  const nodes = [
    other ?? { id: `not-${self}`.slice(0, 64) as NodeId, address: "", weight: 1, zone: "" },
  ];
  const head = { epoch: 1, clusterId, strategy, replicas: 1, partitionCount, nodes };
  return new Layouts({ ...head, ownerIndexes: new Uint16Array(partitionCount) });
}

interface Survey {
  /** The latest that anybody told, and where. */
  readonly layout: Layout | undefined;
  readonly at: Address | undefined;
  readonly problem: string;
  /** Everybody who was reached is of another cluster. */
  readonly isElsewhere: boolean;
  /** Somebody is a member already, and may have had no time to tell the layout. */
  readonly isFounded: boolean;
}

async function ask(setup: JoinSetup): Promise<Survey> {
  const { settings, names, founding } = setup;
  founding?.forget();
  const problems: string[] = [];
  const codes: (string | undefined)[] = [];
  let latest: { readonly layout: Layout; readonly at: Address } | undefined = undefined;
  let isFounded = false;
  for (const place of settings.join) {
    const seed = parseSeed(place);
    if ("problem" in seed) continue;
    const endpoints = await endpointsOf(seed, names, Math.random).catch((error: unknown) => {
      problems.push(error instanceof Error ? error.message : String(error));
      return [];
    });
    for (const at of endpoints) {
      if (founding !== undefined) {
        const status = await question(setup, STATUS, at, settings.limits.greetingTimeoutMs);
        if ("told" in status && founding.hear(status.told)) {
          codes.push(undefined);
          continue;
        }
        isFounded ||= "told" in status || status.code === "BUSY";
      }
      const answer = await question(setup, LAYOUT, at, settings.limits.greetingTimeoutMs);
      if ("problem" in answer) {
        problems.push(`${at.host}:${at.port}: ${answer.problem}`);
        codes.push(answer.code);
      } else if (latest === undefined || answer.told.epoch > latest.layout.epoch) {
        latest = { layout: answer.told, at };
      }
    }
  }
  return {
    layout: latest?.layout,
    at: latest?.at,
    problem: problems.slice(0, PROBLEMS_TOLD).join("; "),
    isElsewhere: codes.length > 0 && codes.every((code) => code === "WRONG_CLUSTER"),
    isFounded: isFounded || latest !== undefined,
  };
}

/** Why it still waits; empty when it was added. */
async function askToBeAdded(setup: JoinSetup, at: Address, layout: Layout): Promise<string> {
  const goal = goalOf(layout);
  const nodes = [...goal.nodes, memberOf(setup)];
  const { epoch: baseEpoch, clusterId } = layout;
  // Whoever comes leaves no key with fewer owners, and no zone with more of them.
  const order = { kind: "change", baseEpoch, goal: { ...goal, nodes, isForced: true } } as const;
  if (layout.change !== undefined) {
    return `it asks to be added when the change that cluster ${clusterId} is in has ended`;
  }
  const answer = await question(setup, layoutOrder(order), at, ORDER_TIMEOUT_MS);
  const problem = "problem" in answer ? answer.problem : problemIn(answer.told);
  return problem === "" ? "" : `it asks cluster ${clusterId} to be added: ${problem}`;
}

function problemIn(answer: LayoutAnswer): string {
  switch (answer.kind) {
    case "agreed":
      return "";
    case "refused":
      return answer.problem;
    case "unavailable":
      return `${answer.needed} voters are needed, and ${answer.got} can be reached`;
    default:
      return "somebody else has changed the layout meanwhile";
  }
}

/** Recalled when the start is stopped: nobody waits for whoever is silent. */
async function question<Told>(
  { plant, settings, signal }: JoinSetup,
  asked: Question<Told>,
  at: Address,
  timeoutMs: number,
  node?: NodeId,
): Promise<Answer<Told>> {
  const { clusterId } = settings;
  const whom = node === undefined ? {} : { node };
  const open = new NodeQuestion(asked, at, { plant, clusterId, timeoutMs, ...whom });
  const recall = (): void => open.recall("stopped while it waited");
  signal?.addEventListener("abort", recall);
  if (signal?.aborted === true) recall();
  const answer = await open.answer;
  signal?.removeEventListener("abort", recall);
  return answer;
}

function memberOf({ settings, address }: JoinSetup): LayoutNode {
  const { id, weight, zone } = settings.members.find((member) => member.id === settings.id)!;
  return { id, address, weight, zone };
}

/** As `--add` and `--peers` have it. */
function wordOf({ id, address, weight, zone }: LayoutNode): string {
  return `${id}=${address}${zone === "" ? "" : `@${zone}`}${weight === 1 ? "" : `*${weight}`}`;
}

function rest(signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, ASK_EVERY_MS);
    signal?.addEventListener("abort", end);
    if (signal?.aborted === true) end();
  });
}
