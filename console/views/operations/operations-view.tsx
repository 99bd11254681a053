/** The Operations view: membership changes, repair, hints and the event log. */
import { useCluster, useGrants } from "../../api/session.ts";
import { Loading, Notice } from "../../components/states.tsx";
import { ChangeControls } from "./change-controls.tsx";
import { EventLog } from "./event-log.tsx";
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
      <EventLog />
    </>
  );
}
