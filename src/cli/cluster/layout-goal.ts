/**
 * What a cluster shall be, from what is to be different: the flags of `gramme layout plan` and
 * `apply`. Who asks for what is so already asks for nothing, so that a command can be repeated.
 */
import { InvalidArgumentError } from "commander";
import type { Layout, LayoutNode } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { goalOf, type LayoutGoal } from "../../core/model/ring/planned-change.ts";
import type { StrategyName } from "../../core/model/ring/strategies.ts";
import type { MemberSettings } from "../../server/config/member-settings.ts";
import { memberIn } from "../../server/config/schema/member-word.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { refuseUnreachable } from "../shared/flags.ts";

export interface GoalFlags {
  readonly add?: readonly MemberSettings[];
  readonly remove?: readonly string[];
  readonly replace?: readonly Replacement[];
  readonly weight?: readonly Named[];
  readonly zone?: readonly Named[];
  readonly replicas?: number;
  readonly strategy?: StrategyName;
  readonly virtualNodes?: number;
  readonly force?: true;
}

/** `n1=2` */
interface Named {
  readonly id: string;
  readonly value: string;
}

interface Replacement {
  readonly former: string;
  readonly comer: MemberSettings;
}

export function goalWith(layout: Layout, flags: GoalFlags): LayoutGoal {
  const { add, remove, replace, weight, zone, replicas, strategy, virtualNodes } = flags;
  if ([add, remove, replace, weight, zone, replicas, strategy, virtualNodes].every(isNothing)) {
    throw new CommandError(EXIT.usage, "what shall be different?", "say it with --add, --remove …");
  }
  const before = goalOf(layout);
  const nodes = new Map(before.nodes.map((node) => [node.id as string, node]));
  const gone: ReadonlySet<string> = new Set([...layout.removed, ...(layout.change?.leaving ?? [])]);
  const know = (flag: string, id: string): LayoutNode | undefined => {
    const node = nodes.get(id);
    if (node !== undefined || gone.has(id)) return node;
    const problem = `--${flag}: cluster ${layout.clusterId} has no node ${JSON.stringify(id)}`;
    throw new CommandError(EXIT.usage, problem, `its nodes are ${[...nodes.keys()].join(" ")}`);
  };
  for (const member of add ?? []) nodes.set(member.id, memberOf(member, nodes.get(member.id)));
  for (const { former, comer } of replace ?? []) {
    const old = know("replace", former);
    // That would only remove the old one.
    if (old !== undefined && nodes.has(comer.id)) {
      const problem = `--replace: ${comer.id} is a member already, and cannot come for ${former}`;
      throw new CommandError(EXIT.usage, problem, "an id is used once: choose another one");
    }
    nodes.set(comer.id, memberOf(comer, nodes.get(comer.id) ?? old));
    nodes.delete(former);
  }
  for (const id of remove ?? []) if (know("remove", id) !== undefined) nodes.delete(id);
  for (const { id, value } of weight ?? []) {
    nodes.set(id, { ...present(know("weight", id), id), weight: Number(value) });
  }
  for (const { id, value } of zone ?? []) {
    nodes.set(id, { ...present(know("zone", id), id), zone: value });
  }
  const isOther = strategy !== undefined && strategy !== before.strategy;
  return {
    replicas: replicas ?? before.replicas,
    strategy: strategy ?? before.strategy,
    virtualNodes: virtualNodes ?? (isOther ? undefined : before.virtualNodes),
    nodes: [...nodes.values()],
    isForced: flags.force === true,
  };
}

/** Who was named with another address than it has: nobody is moved by that. */
export function misplaced({ nodes }: Layout, { add = [] }: GoalFlags): readonly string[] {
  return add.flatMap(({ id, address = "" }) => {
    const there = nodes.find((node) => node.id === id)?.address ?? address;
    if (there === address) return [];
    const problem = `${id} is a member already, at ${there}, and is not looked for at ${address}`;
    return [`${problem}: members say themselves where they are (gramme start --advertise)`];
  });
}

function members(text: string): readonly MemberSettings[] {
  return text.split(",").map((word) => {
    const member = memberIn(word);
    if (member !== undefined) return member;
    throw new InvalidArgumentError(`Write id or id=host:port, got ${JSON.stringify(word)}.`);
  });
}

export function addedMembers(
  text: string,
  before: readonly MemberSettings[] | undefined,
): readonly MemberSettings[] {
  const added = members(text);
  for (const { id, address } of added) refuseNowhere(id, address);
  return [...(before ?? []), ...added];
}

/** `n1=n4=db4:7400`: the old one, then the new one as it is added. */
export function replacement(
  text: string,
  before: readonly Replacement[] | undefined,
): readonly Replacement[] {
  const [, former = "", rest = ""] = /^([^=@*:,]+)=([^=,]+=[^,]+)$/.exec(text.trim()) ?? [];
  const [comer] = rest === "" ? [] : members(rest);
  if (comer === undefined) throw new InvalidArgumentError("Write old=new=host:port.");
  refuseNowhere(comer.id, comer.address);
  return [...(before ?? []), { former, comer }];
}

export function names(text: string, before: readonly string[] | undefined): readonly string[] {
  return [...(before ?? []), ...text.split(",").map((part) => part.trim())];
}

/** `n1=2`, where the value has this form. */
export function namedValue(
  form: RegExp,
  hint: string,
): (text: string, before: readonly Named[] | undefined) => readonly Named[] {
  return (text, before) => {
    const added = text.split(",").map((part) => {
      const [, id = "", value = ""] = /^([^=]+)=(.*)$/.exec(part.trim()) ?? [];
      if (id === "" || !form.test(value)) throw new InvalidArgumentError(hint);
      return { id, value };
    });
    return [...(before ?? []), ...added];
  };
}

function memberOf(given: MemberSettings, known: LayoutNode | undefined): LayoutNode {
  const { id, address = known?.address ?? "" } = given;
  const { weight = known?.weight ?? 1, zone = known?.zone ?? "" } = given;
  return { id: id as NodeId, address, weight, zone };
}

function present(node: LayoutNode | undefined, id: string): LayoutNode {
  if (node !== undefined) return node;
  throw new CommandError(EXIT.usage, `${id} was removed, and has neither weight nor zone`);
}

/** A member that cannot be dialled is waited for, and to turn that back uses up its id. */
function refuseNowhere(id: string, address: string | undefined): void {
  if (address === undefined) throw new InvalidArgumentError(`Say where ${id} is: ${id}=host:port.`);
  refuseUnreachable(address);
  if (!/^(?:0\.0\.0\.0|\[::\]):/.test(address)) return;
  throw new InvalidArgumentError(`Say where others reach ${id}, not where it listens.`);
}

function isNothing(value: unknown): boolean {
  return value === undefined;
}
