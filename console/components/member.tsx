/**
 * Names a member of the cluster. The name links to the node's page, and is followed by the node's
 * state or problem unless it is healthy.
 */
import { Fragment } from "preact";
import type { MemberPresence } from "#src/core/node/reports/cluster-view.ts";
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

interface MarkProps extends MemberProps {
  /** Omits the warning of a node that is up, where there is little space. */
  readonly isBrief?: boolean;
}

export function Member(props: MarkProps) {
  return (
    <span class="member">
      <MemberLink id={props.id} />
      <MemberMark {...props} />
    </span>
  );
}

export function Members({ ids }: { readonly ids: readonly string[] }) {
  return ids.map((id, index) => (
    <Fragment key={id}>
      {index > 0 && ", "}
      <Member id={id} isBrief />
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

/** Shows the state of a node that is not up, or else its most severe warning, if it has one. */
export function MemberMark({ id, isBrief }: MarkProps) {
  const { data: cluster, error } = useCluster();
  const node = cluster?.nodes.find((each) => each.id === nodeOf(id));
  if (node === undefined) return null;
  if (node.state !== "up" || error) return <NodeState state={node.state} />;
  return isBrief ? null : <MemberWarning id={node.id} />;
}

export function MemberWarning({ id }: MemberProps) {
  const problem = useCluster().data?.problems.find(
    ({ level, nodes }) => level === "warning" && nodes.includes(id),
  );
  return problem ? <Badge tone="warning">{problem.code.replaceAll("-", " ")}</Badge> : null;
}

/** While the console cannot load the cluster's state, it does not claim that a node is up. */
export function NodeState({ state }: { readonly state: MemberPresence }) {
  const { error } = useCluster();
  return error ? <Badge>was {state}</Badge> : <Badge tone={TONES[state]}>{state}</Badge>;
}

/** The ID of a process is that of its node with a suffix, as in n1~p2. */
function nodeOf(id: string): string {
  return id.replace(/~p\d+$/, "");
}
