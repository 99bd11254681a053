/** The latest events of the simulated nodes, newest first. */
import type { LogLine } from "#src/sim/playground/snapshot.ts";
import { Card } from "../components/card.tsx";
import { formatTime } from "./playback.tsx";

export function EventLog({ log }: { readonly log: readonly LogLine[] }) {
  return (
    <Card title="Events" description={log.length === 0 && "Nothing has happened yet."}>
      {log.length > 0 && (
        <ol class="events" aria-label="Latest events" tabIndex={0}>
          {log.toReversed().map(({ id, at, topic, text }) => (
            <li key={id}>
              <span class="muted mono">{formatTime(at)}</span>
              <span class={`swatch topic-${topic}`} />
              {text}
            </li>
          ))}
        </ol>
      )}
    </Card>
  );
}
