/** The Ring view. */
import { EmptyState } from "../../components/states.tsx";

export function RingView() {
  return <EmptyState title="This view has no content yet" />;
}
