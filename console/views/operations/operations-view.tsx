/** The Operations view. */
import { EmptyState } from "../../components/states.tsx";

export function OperationsView() {
  return <EmptyState title="This view has no content yet" />;
}
