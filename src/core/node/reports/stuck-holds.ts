/** Describes the scopes that transactions across partitions hold while they wait for one home. */
import { formatNames } from "../../model/node-id.ts";
import { allGrouped } from "../../model/ring/groups.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { SLOT_COUNT } from "../../model/ring/slot.ts";
import type { StuckHold } from "../condition.ts";

const NAMES_MAX = 5;

/** `missing` are the replicas of the home that cannot vote. `groups` are partitions. */
export function describeHolds(
  layout: Layout,
  holds: readonly StuckHold[],
  missing: readonly string[],
): { message: string; slots: readonly number[]; groups: readonly number[] } {
  const scopes = [...new Set(holds.map(([scope]) => scope))].sort((one, other) => one - other);
  const slots = scopes.filter((scope) => scope < SLOT_COUNT);
  const groups = scopes.slice(slots.length).map((scope) => scope - SLOT_COUNT);
  const grouped = allGrouped(layout).flatMap(({ bucket, partition }) => {
    return groups.includes(partition) ? bucket : [];
  });
  const held = [...named("slot", slots), ...named("grouped bucket", grouped)].join(" and for ");
  const [written] = named("bucket", [...new Set(holds.flatMap(([, , , names]) => names))].sort());
  const holders = written === undefined ? "transactions" : `transactions that write ${written}`;
  const seconds = Math.floor(holds.reduce((most, [, , ms]) => Math.max(most, ms), 0) / 1_000);
  const [, home] = holds[0]!;
  const cause = missing.length > 0 ? `, where ${formatNames(missing.toSorted())} cannot vote` : "";
  const message =
    `Requests fail for ${held}, which ${holders} have held for ${seconds} s; their home is ` +
    `partition ${home} on ${formatNames(layout.owners(home).toSorted())}${cause}.`;
  return { message, slots, groups };
}

/** Returns a text such as `slots 3, 4, 9`, or none for an empty list. */
function named(noun: string, names: readonly (string | number)[]): readonly string[] {
  if (names.length === 0) return [];
  const rest = names.length > NAMES_MAX ? ` and ${names.length - NAMES_MAX} more` : "";
  return [`${noun}${names.length > 1 ? "s" : ""} ${names.slice(0, NAMES_MAX).join(", ")}${rest}`];
}
