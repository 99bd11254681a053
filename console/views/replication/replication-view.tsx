/** The Replication view. */
import { EmptyState } from "../../components/states.tsx";

export function ReplicationView() {
  return <EmptyState title="This view has no content yet" />;
}
