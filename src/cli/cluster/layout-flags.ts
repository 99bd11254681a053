/**
 * Builds the desired layout from the flags of `gramme layout plan` and `apply`. A flag that matches
 * the current layout has no effect, so commands are idempotent.
 */
import { InvalidArgumentError } from "commander";
import {
  targetLayoutOf,
  type TargetLayout,
} from "../../core/model/ring/placement/desired-layout.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { type NodeId, nodeName } from "../../core/model/node-id.ts";
import type { NodeSpec } from "../../core/model/ring/node-layout.ts";
import { replicasOfMembers } from "../../core/model/ring/regions.ts";
import type { StrategyName } from "../../core/model/ring/placement/strategies.ts";
import { PROCESSES_MAX } from "../../core/model/ring/processes.ts";
import { type MemberSettings, parseMember } from "../../server/config/member-settings.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { type AdminFlags, assertDialable } from "../shared/flags.ts";

export interface PlanFlags extends AdminFlags, DesiredLayoutFlags {}

export interface WaitFlags extends AdminFlags {
  readonly wait: boolean;
}

export interface RevertFlags extends WaitFlags {
  readonly change?: number;
}

export interface ApplyFlags extends PlanFlags, WaitFlags {
  readonly epoch?: number;
  readonly acceptDataLoss?: readonly NodeId[];
}

export interface DesiredLayoutFlags {
  readonly add?: readonly MemberSettings[];
  readonly remove?: readonly string[];
  readonly replace?: readonly Replacement[];
  readonly weight?: readonly NodeValue[];
  readonly zone?: readonly NodeValue[];
  readonly region?: string;
  readonly replicas?: number;
  readonly regionReplicas?: readonly NodeValue[];
  readonly placement?: StrategyName;
  readonly virtualNodes?: number;
  readonly force?: true;
}

/** A per-node flag value, such as `n1=2`. */
interface NodeValue {
  readonly id: string;
  readonly value: string;
}

interface Replacement {
  readonly oldId: string;
  readonly newMember: MemberSettings;
}

export function desiredLayoutFrom(layout: Layout, named: DesiredLayoutFlags): TargetLayout {
  const flags = withMemberIds(layout, named);
  const { add, remove, replace, weight, zone, replicas, placement, virtualNodes } = flags;
  const { region, regionReplicas } = flags;
  const settings = [region, replicas, regionReplicas, placement, virtualNodes];
  if ([add, remove, replace, weight, zone, ...settings].every(isUndefined)) {
    throw new CommandError(
      EXIT.usage,
      "no change specified",
      "use a flag such as --add or --remove",
    );
  }
  rejectContradictions(flags);
  const before = targetLayoutOf(layout);
  const nodes = new Map(before.nodes.map((node) => [node.id as string, node]));
  const removedIds: ReadonlySet<string> = new Set([
    ...layout.removed,
    ...(layout.change?.leaving ?? []),
  ]);
  const lookUp = (flag: string, id: string): NodeSpec | undefined => {
    const node = nodes.get(id);
    if (node !== undefined || removedIds.has(id)) return node;
    const problem = `--${flag}: cluster ${layout.clusterId} has no node ${JSON.stringify(id)}`;
    throw new CommandError(
      EXIT.usage,
      problem,
      `the members are ${[...nodes.keys()].map(nodeName).join(" ")}`,
    );
  };
  if (region !== undefined) for (const [id, node] of nodes) nodes.set(id, { ...node, region });
  for (const member of add ?? []) nodes.set(member.id, memberOf(member, nodes.get(member.id)));
  for (const { oldId, newMember } of replace ?? []) {
    const old = lookUp("replace", oldId);
    // Otherwise the replacement would only remove the old member.
    if (old !== undefined && nodes.has(newMember.id)) {
      const problem =
        `--replace: ${nodeName(newMember.id)} is already a member and cannot replace ` +
        nodeName(oldId);
      throw new CommandError(
        EXIT.usage,
        problem,
        `give the replacement another name, or use --remove ${nodeName(oldId)} ` +
          "to only remove that member",
      );
    }
    nodes.set(newMember.id, memberOf(newMember, nodes.get(newMember.id) ?? old));
    nodes.delete(oldId);
  }
  for (const id of remove ?? []) if (lookUp("remove", id) !== undefined) nodes.delete(id);
  for (const { id, value } of weight ?? []) {
    nodes.set(id, { ...requireMember(lookUp("weight", id), id), weight: Number(value) });
  }
  for (const { id, value } of zone ?? []) {
    nodes.set(id, { ...requireMember(lookUp("zone", id), id), zone: value });
  }
  const isStrategyChanged = placement !== undefined && placement !== before.strategy;
  const counts = new Map(
    Object.entries(replicasOfMembers([...nodes.values()], before.regionReplicas)),
  );
  for (const { id, value } of regionReplicas ?? []) {
    if (value === "default") counts.delete(id);
    else counts.set(id, Number(value));
  }
  return {
    replicas: replicas ?? before.replicas,
    ...(counts.size > 0 && { regionReplicas: Object.fromEntries(counts) }),
    strategy: placement ?? before.strategy,
    virtualNodes: virtualNodes ?? (isStrategyChanged ? undefined : before.virtualNodes),
    nodes: [...nodes.values()],
    isForced: flags.force === true,
  };
}

/** Returns the id of the member with this name. Any other text is returned unchanged. */
export function memberIdOf(layout: Layout, name: string): NodeId {
  return layout.nodeNamed(name)?.id ?? (name as NodeId);
}

/** Replaces node names with member ids. A removed name that is added again gets a new id. */
function withMemberIds(layout: Layout, flags: DesiredLayoutFlags): DesiredLayoutFlags {
  const { add, remove, replace, weight, zone } = flags;
  const added = (member: MemberSettings): MemberSettings => ({
    ...member,
    id: layout.idForName(member.id),
  });
  const existing = ({ id, value }: NodeValue): NodeValue => ({ id: memberIdOf(layout, id), value });
  const replaced = ({ oldId, newMember }: Replacement): Replacement => ({
    oldId: memberIdOf(layout, oldId),
    newMember: added(newMember),
  });
  return {
    ...flags,
    ...(add && { add: add.map(added) }),
    ...(remove && { remove: remove.map((name) => memberIdOf(layout, name)) }),
    ...(replace && { replace: replace.map(replaced) }),
    ...(weight && { weight: weight.map(existing) }),
    ...(zone && { zone: zone.map(existing) }),
  };
}

/** Rejects flags of which a later one would silently undo an earlier one. */
function rejectContradictions(flags: DesiredLayoutFlags): void {
  const { add = [], remove = [], replace = [], weight = [], zone = [] } = flags;
  const added = [...add, ...replace.map(({ newMember }) => newMember)];
  for (const [names, ids] of [
    ["--add, --replace and --remove", [...added.map(({ id }) => id), ...new Set(remove)]],
    ["--weight", weight.map(({ id }) => id)],
    ["--zone", zone.map(({ id }) => id)],
  ] as const) {
    const repeated = ids.find((id, index) => ids.indexOf(id) !== index);
    if (repeated === undefined) continue;
    const problem = `${repeated} appears more than once in ${names}`;
    throw new CommandError(EXIT.usage, problem, "name each node once");
  }
}

/** Returns a warning for each existing member added with a different address, which is ignored. */
export function addressMismatches(
  layout: Layout,
  { add = [] }: DesiredLayoutFlags,
): readonly string[] {
  return add.flatMap(({ id, address = "" }) => {
    const current = layout.nodeNamed(id)?.address ?? address;
    if (current === address) return [];
    const problem = `${id} is already a member at ${current}, so the address ${address} is ignored`;
    return [`${problem}; to change an address, restart the node with --advertise`];
  });
}

function parseMembers(text: string): readonly MemberSettings[] {
  return text.split(",").map((item) => {
    const member = parseMember(item);
    const { processes = 1 } = member ?? {};
    if (processes < 1 || processes > PROCESSES_MAX) {
      throw new InvalidArgumentError(`A node has 1 to ${PROCESSES_MAX} processes.`);
    }
    if (member !== undefined) return member;
    throw new InvalidArgumentError(`Expected id or id=host:port, got ${JSON.stringify(item)}.`);
  });
}

export function parseAddedMembers(
  text: string,
  before: readonly MemberSettings[] | undefined,
): readonly MemberSettings[] {
  const added = parseMembers(text);
  for (const { id, address } of added) assertMemberAddress(id, address);
  return [...(before ?? []), ...added];
}

/** Parses `n1=n4=db4:7400`: the old id, then the new member in the syntax of `--add`. */
export function parseReplacement(
  text: string,
  before: readonly Replacement[] | undefined,
): readonly Replacement[] {
  const [, oldId = "", rest = ""] = /^([^=@*:,]+)=([^=,]+=[^,]+)$/.exec(text.trim()) ?? [];
  const [newMember] = rest === "" ? [] : parseMembers(rest);
  if (newMember === undefined) throw new InvalidArgumentError("Expected old=new=host:port.");
  assertMemberAddress(newMember.id, newMember.address);
  return [...(before ?? []), { oldId, newMember }];
}

export function parseIds(text: string, before: readonly string[] | undefined): readonly string[] {
  return [...(before ?? []), ...text.split(",").map((part) => part.trim())];
}

/** Returns a parser for lists such as `n1=2`, whose values must match `pattern`. */
export function nodeValueParser(
  pattern: RegExp,
  remedy: string,
): (text: string, before: readonly NodeValue[] | undefined) => readonly NodeValue[] {
  return (text, before) => {
    const added = text.split(",").map((part) => {
      const [, id = "", value = ""] = /^([^=]+)=(.*)$/.exec(part.trim()) ?? [];
      if (id === "" || !pattern.test(value)) throw new InvalidArgumentError(remedy);
      return { id, value };
    });
    return [...(before ?? []), ...added];
  };
}

function memberOf(input: MemberSettings, known: NodeSpec | undefined): NodeSpec {
  const { id, address = known?.address ?? "" } = input;
  const { weight = known?.weight ?? 1, zone = known?.zone ?? "" } = input;
  const processes = input.processes ?? known?.processes;
  const { region = known?.region } = input;
  const optional = {
    ...(region !== undefined && { region }),
    ...(processes !== undefined && { processes }),
  };
  return { id: id as NodeId, address, weight, zone, ...optional };
}

function requireMember(node: NodeSpec | undefined, id: string): NodeSpec {
  if (node !== undefined) return node;
  throw new CommandError(
    EXIT.usage,
    `cannot set the weight or zone of ${id}: it is leaving or was removed`,
    `omit ${id} from --weight and --zone`,
  );
}

/** An unreachable new member blocks the change until it is removed again. */
function assertMemberAddress(id: string, address: string | undefined): void {
  if (address === undefined) {
    throw new InvalidArgumentError(`Missing address: use ${id}=host:port.`);
  }
  assertDialable(address);
  if (!/^(?:0\.0\.0\.0|\[::\]):/.test(address)) return;
  throw new InvalidArgumentError(
    `Use an address at which other nodes can reach ${id}, not a wildcard.`,
  );
}

function isUndefined(value: unknown): boolean {
  return value === undefined;
}
