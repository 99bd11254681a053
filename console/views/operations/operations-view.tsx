/** The Operations view: membership changes, repair and hints. */
import { useCluster, useGrants } from "../../api/session.ts";
import { Card } from "../../components/card.tsx";
import { Loading, Notice } from "../../components/states.tsx";
import { EventTable, useEvents } from "../events/event-log.tsx";
import { ChangeControls } from "./change-controls.tsx";
import { HintsCard, RepairCard } from "./maintenance-cards.tsx";
import { MembershipCard } from "./membership-card.tsx";

export function OperationsView() {
  const { data: cluster, error } = useCluster();
  const { isAdmin } = useGrants();
  if (cluster === undefined) return error === undefined ? <Loading /> : null;
  return (
    <>
      {!isAdmin && (
        <Notice tone="info" title="This token can only watch.">
          Sign in with a token that has the admin grant to change the cluster.
        </Notice>
      )}
      {cluster.change !== null && <ChangeControls change={cluster.change} />}
      {isAdmin && cluster.change === null && <MembershipCard cluster={cluster} />}
      {isAdmin && (
        <div class="columns">
          <RepairCard repair={cluster.repair} />
          <HintsCard hints={cluster.hints} />
        </div>
      )}
      <LayoutEvents />
    </>
  );
}

function LayoutEvents() {
  const events = useEvents({ kind: "members-updated" });
  return (
    <Card title="Recent layout changes">
      <EventTable events={events} emptyTitle="The nodes remember no layout change" />
    </Card>
  );
}
