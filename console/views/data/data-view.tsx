/** The Data view. */
import { EmptyState } from "../../components/states.tsx";

export function DataView() {
  return <EmptyState title="This view has no content yet" />;
}
