/**
 * Names a member of the cluster. The name links to the node's page, and is followed by the node's
 * state unless it is up.
 */
import { Fragment } from "preact";
import type { MemberPresence } from "#src/core/node/cluster-view.ts";
import { useCluster, useGrants } from "../api/session.ts";
import { hrefOf } from "../route.ts";
import { Badge, type Tone } from "./badge.tsx";
import { NodeName } from "./node-color.tsx";

interface MemberProps {
  readonly id: string;
}

const TONES: Readonly<Record<MemberPresence, Tone>> = {
  up: "good",
  refilling: "info",
  waiting: "warning",
  stopping: "warning",
  unreachable: "warning",
  down: "danger",
};

export function Member({ id }: MemberProps) {
  return (
    <span class="member">
      <MemberLink id={id} />
      <MemberMark id={id} />
    </span>
  );
}

export function Members({ ids }: { readonly ids: readonly string[] }) {
  return ids.map((id, index) => (
    <Fragment key={id}>
      {index > 0 && ", "}
      <Member id={id} />
    </Fragment>
  ));
}

export function MemberLink({ id }: MemberProps) {
  const { canMonitor } = useGrants();
  if (!canMonitor) return <NodeName id={id} />;
  return (
    <a class="member-link" href={hrefOf("node", { id: nodeOf(id) })}>
      <NodeName id={id} />
    </a>
  );
}

/** Renders nothing for a node that is up. */
export function MemberMark({ id }: MemberProps) {
  const { data: cluster, error } = useCluster();
  const node = cluster?.nodes.find((each) => each.id === nodeOf(id));
  if (node === undefined || (node.state === "up" && error === undefined)) return null;
  return <NodeState state={node.state} />;
}

/** While the console cannot load the cluster's state, it does not claim that a node is up. */
export function NodeState({ state }: { readonly state: MemberPresence }) {
  const { error } = useCluster();
  return error ? <Badge>was {state}</Badge> : <Badge tone={TONES[state]}>{state}</Badge>;
}

/** The ID of a worker is that of its node with a suffix, as in n1~w2. */
function nodeOf(id: string): string {
  return id.replace(/~w\d+$/, "");
}
