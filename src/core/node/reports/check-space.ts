/**
 * Refuses a write that adds data if too few of its replicas have space. Without this check, some
 * replicas would store the write, and the client would get OUTCOME_UNKNOWN. A single full node
 * fails no write, not even one that it receives itself.
 */
import { binaryToBytes } from "../../base/utf8.ts";
import { bucketOf } from "../../model/keys/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { formatNames, type NodeId } from "../../model/node-id.ts";
import { CUT_OFF_DETAIL, type Failed, failed } from "../../protocol/outcomes.ts";
import type { ClientRequest } from "../../protocol/requests.ts";
import { withBucketDefaults } from "../../quorum/bucket-rules.ts";
import { resolveReplicaSet } from "../../quorum/replica-set.ts";
import type { Shortage } from "../condition.ts";

export function checkSpace(
  layout: Layout,
  request: ClientRequest,
  resolver: Parameters<typeof resolveReplicaSet>[4],
  full: ReadonlyMap<NodeId, Shortage>,
): Failed | undefined {
  const settings = layout.catalogue.of(request.key);
  const resolved = settings === undefined ? request : withBucketDefaults(request, settings);
  const set = resolveReplicaSet(
    layout,
    layout.partitioner.of(request.key),
    resolved,
    layout.catalogue.rulesOf(request.key),
    resolver,
  );
  // The coordinator reports an invalid request.
  if ("kind" in set) return undefined;
  const { writeReplicas, quorumSets, writeNeeded, writePrimaries } = set;
  // In a sloppy quorum, a fallback can stand in for a replica that is down.
  const hasFallbacks =
    writePrimaries < writeNeeded && layout.processCounts.size > writeReplicas.length;
  const isUp = (id: NodeId): boolean => id === resolver.self || resolver.liveness.isConnected(id);
  for (const { mask, needed } of quorumSets ?? [{ mask: -1, needed: writeNeeded }]) {
    const replicas = writeReplicas.filter((_, at) => (mask & (1 << at)) !== 0);
    const reachable = replicas.filter((id) => isUp(id) || hasFallbacks);
    const blocked = reachable.filter((id) => isUp(id) && full.has(id)).sort();
    if (reachable.length < needed || reachable.length - blocked.length >= needed) continue;
    const isDisk = blocked.some((id) => full.get(id) === "disk");
    const names = formatNames(blocked.filter((id) => (full.get(id) === "disk") === isDisk));
    const lack = isDisk
      ? `there is no disk space left on ${names}`
      : `stored rows fill their share of the memory on ${names}`;
    // A full node that has just started meets some replicas before the others. Those may have
    // space, so the client or the forwarder must try again.
    const { self, liveness } = resolver;
    const unmet = replicas.filter(
      (id) => !reachable.includes(id) && liveness.generationOf(id) === 0 && !liveness.isDown(id),
    );
    if (reachable.length + unmet.length - blocked.length >= needed) {
      return failed("QUORUM_NOT_MET", `${lack}, and ${self} ${CUT_OFF_DETAIL}`, { needed });
    }
    const group = layout.catalogue.groupOf(bucketOf(request.key));
    const note = group === undefined ? "" : `, and the key is in group ${group}`;
    // The client's remedy depends on the group, which it finds in the context.
    const context = binaryToBytes(group ?? "");
    const detail = `${lack}${note}; nothing was written`;
    return failed(isDisk ? "DISK_FULL" : "OUT_OF_MEMORY", detail, { context });
  }
  return undefined;
}
