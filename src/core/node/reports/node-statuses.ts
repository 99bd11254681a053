/** Combines the statuses of a node's processes into the status of the node. */
import type { Layout } from "../../model/ring/layout.ts";
import { nodeOf, processIndexOf } from "../../model/node-id.ts";
import { combineJournals } from "./journal-totals.ts";
import type { NodeStatus, PeerStatus } from "./status.ts";
import { mapCounters } from "./counters.ts";

/** Returns one status per node. A node is omitted unless all of its processes have responded. */
export function nodeStatuses(layout: Layout, members: readonly NodeStatus[]): NodeStatus[] {
  if (layout.processCounts.size === layout.nodes.length) return [...members];
  const byNode = groupByNode(members);
  return [...layout.processCounts].flatMap(([id, count]) => {
    const processes = byNode.get(id) ?? [];
    return processes.length === count ? [combine(processes)] : [];
  });
}

function groupByNode<Item extends { readonly id: string }>(
  items: readonly Item[],
): ReadonlyMap<string, readonly Item[]> {
  const groups = new Map<string, Item[]>();
  for (const item of items) {
    const id = nodeOf(item.id);
    groups.set(id, [...(groups.get(id) ?? []), item]);
  }
  return groups;
}

/** Counts are added up. A condition is taken from the process for which it is the worst. */
function combine(processes: readonly NodeStatus[]): NodeStatus {
  const first = processes.find(({ id }) => processIndexOf(id) === 0)!;
  const worst = (badness: (status: NodeStatus) => number | boolean | null): NodeStatus =>
    processes.reduce((one, other) => (Number(badness(other)) > Number(badness(one)) ? other : one));
  const total = addUp(processes);
  const peers = groupByNode(processes.flatMap((status) => status.peers));
  const { requests, memory, clients, log, damagedKeys } = total;
  const { tombstones, blocked, collected, collectedPerSecond } = total.tombstones;
  const oldest = worst(({ repair }) => repair.oldestVerifiedMs).repair;
  const histogram = (name: "durations" | "transactionDurations"): number[] =>
    first.requests[name].map((_, bucket) =>
      addUp(processes.map((status) => status.requests[name][bucket]!)),
    );
  return {
    ...first,
    ...mapCounters((name) => total[name]),
    clients,
    damagedKeys,
    requests: {
      ...requests,
      durations: histogram("durations"),
      transactionDurations: histogram("transactionDurations"),
    },
    log,
    grouped: total.grouped,
    journals: combineJournals(total.journals),
    regionLag: first.regionLag.map(({ region }) => {
      const lags = total.regionLag.filter((each) => each.region === region);
      return { region, lagMs: Math.max(...lags.map(({ lagMs }) => lagMs)) };
    }),
    state: worst(({ state }) => state !== "running").state,
    restoreCheck: worst(({ restoreCheck }) => restoreCheck !== null).restoreCheck,
    notReady: [...new Set(total.notReady)],
    refill: total.refill,
    peers: [...peers].flatMap(([id, links]) => (id === first.id ? [] : [worstLink(id, links)])),
    memory,
    repair: { ...total.repair, oldestVerifiedMs: oldest.oldestVerifiedMs },
    load: worst(({ load }) => load.pressure + Number(load.disk.isDegraded)).load,
    tombstones: {
      ...worst((status) => status.tombstones.tombstones).tombstones,
      tombstones,
      blocked,
      collected,
      collectedPerSecond,
    },
  };
}

function worstLink(id: string, links: readonly PeerStatus[]): PeerStatus {
  const { address } = links.find((link) => link.id === id) ?? links[0]!;
  const { state, problem, protocol, lastSeenMs } =
    links.find((link) => link.state !== "connected") ?? links[0]!;
  return { ...addUp(links), id, address, state, problem, protocol, lastSeenMs };
}

/** Adds numbers, joins lists and ORs flags, at any depth. Of other values it keeps the first. */
function addUp<Value>(values: readonly Value[]): Value {
  const present = values.filter((value) => value !== null && value !== undefined);
  const [first = values[0] as Value] = present;
  if (Array.isArray(first)) return present.flat() as Value;
  if (typeof first === "boolean") return present.includes(true as never) as Value;
  if (typeof first === "number") {
    return (present as number[]).reduce((sum, value) => sum + value, 0) as Value;
  }
  if (typeof first !== "object" || first === null) return first;
  const names = [...new Set(present.flatMap((value) => Object.keys(value)))] as (keyof Value)[];
  const entries = names.map((name) => [name, addUp(present.map((value) => value[name]))]);
  return Object.fromEntries(entries) as Value;
}
