/** The Events view. Its filter is part of the address, so that it can be shared as a link. */
import type { EventFilter } from "#src/core/node/reports/cluster-view.ts";
import { hrefOf, useRoute } from "../../route.ts";
import { EventLog } from "./event-log.tsx";

export function EventsView() {
  const filter = Object.fromEntries(useRoute().params) as EventFilter;
  const onFilter = (next: EventFilter) => location.replace(hrefOf("events", { ...next }));
  return (
    <div class="events-view">
      <EventLog title="Event log" filter={filter} onFilter={onFilter} />
    </div>
  );
}
