/** The Overview view. */
import { EmptyState } from "../../components/states.tsx";

export function OverviewView() {
  return <EmptyState title="This view has no content yet" />;
}
