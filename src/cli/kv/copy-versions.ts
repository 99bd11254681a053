/**
 * Describes the dots and the version vector of a copy, for `gramme locate`.
 *
 *     n1:2        as a dot, the second write of the key that n1 has coordinated
 *                 in a version vector, the writes of n1 up to the second
 *     n1:2+4-5    in a version vector, also its fourth and fifth write, but not the third
 */
import { type Actor, formatActor, formatActorId } from "../../core/model/causality/actor.ts";
import { type CausalRecord, KEY_TTL } from "../../core/model/causality/record.ts";

interface VersionDocument {
  /** The actor's ID and epoch. */
  readonly actor: string;
  /** The node that has this actor ID, or null if none of those that have responded has it. */
  readonly node: string | null;
  readonly n: number;
  /** In a version vector, the ranges of dots beyond a gap, as a flat list of `from, to` pairs. */
  readonly ahead?: readonly number[];
}

export interface CopyVersions {
  /** The dots of the live values, fields and members. Null if the copy could not be read. */
  readonly versions: readonly VersionDocument[] | null;
  readonly versionVector: readonly VersionDocument[] | null;
}

const SHOWN_MAX = 5;

/** `nodes` has the node of each actor ID. */
export function versionsOf(
  record: CausalRecord | undefined,
  nodes: ReadonlyMap<string, string>,
): CopyVersions {
  const describe = (entry: Actor & { readonly n: number }): VersionDocument => {
    return { actor: formatActor(entry), node: nodes.get(formatActorId(entry)) ?? null, n: entry.n };
  };
  return {
    versions: record?.dots.filter(({ kind }) => kind !== KEY_TTL).map(describe) ?? null,
    versionVector:
      record?.context.map((each) => ({ ...describe(each), ahead: each.ahead })) ?? null,
  };
}

/** `all` has the vector entries of all copies. A node with several actors there gets its epochs. */
export function formatVersions(
  versions: readonly VersionDocument[] | null,
  all: readonly VersionDocument[],
): string {
  if (versions === null) return "?";
  const texts = versions.slice(0, SHOWN_MAX).map(({ actor, node, n, ahead = [] }) => {
    const [id, epoch] = actor.split("/") as [string, string];
    const hasTwin = all.some((other) => other.actor !== actor && other.actor.startsWith(id));
    const ranges = ahead.map((bound, at) => (at % 2 === 0 ? `+${bound}` : `-${bound}`)).join("");
    return `${node ?? id.slice(0, 8)}${hasTwin ? `/${epoch}` : ""}:${n}${ranges}`;
  });
  const rest = versions.length > SHOWN_MAX ? ` and ${versions.length - SHOWN_MAX} more` : "";
  return texts.length === 0 ? "-" : texts.sort().join(" ") + rest;
}
