/** The card around the picture, with the controls for time and for the visible messages. */
import type { ComponentChildren } from "preact";
import type { Topic } from "#src/sim/playground/snapshot.ts";
import { Button } from "../components/button.tsx";
import { Card } from "../components/card.tsx";
import type { Controls } from "./use-player.ts";

const SPEEDS = [0.25, 0.5, 1, 2, 4, 16];
const TOPICS: Readonly<Record<Topic, string>> = {
  request: "Requests",
  hint: "Hints",
  repair: "Read repair",
  transfer: "Transfers",
  "anti-entropy": "Anti-entropy",
  gossip: "Gossip",
  gc: "GC",
};

export function formatTime(ms: number): string {
  return `${(ms / 1000).toFixed(3)} s`;
}

export function Playback(props: Controls & { help: string; children: ComponentChildren }) {
  const { frame, send, help, children } = props;
  const { isPlaying, topics } = frame;
  const toggle = (topic: Topic) => {
    const others = topics.filter((each) => each !== topic);
    send({ kind: "show", topics: topics.includes(topic) ? others : [...others, topic] });
  };
  const actions = (
    <>
      <Button onClick={() => send({ kind: isPlaying ? "pause" : "play" })}>
        <span class="play">{isPlaying ? "Pause" : "Play"}</span>
      </Button>
      <Button title="Run until the next message" onClick={() => send({ kind: "step" })}>
        Step
      </Button>
      <select
        aria-label="Speed"
        onChange={(event) =>
          send({ kind: "speed", speed: SPEEDS[event.currentTarget.selectedIndex]! })
        }
      >
        {SPEEDS.map((speed) => (
          <option key={speed} selected={speed === frame.speed}>
            {speed}×
          </option>
        ))}
      </select>
    </>
  );
  return (
    <Card title="Network" description={help} actions={actions}>
      {children}
      {frame.world.kind === "ring" && (
        <div class="row topics" role="group" aria-label="Visible messages">
          {(Object.keys(TOPICS) as Topic[]).map((topic) => (
            <Button
              key={topic}
              isSmall
              aria-pressed={topics.includes(topic)}
              onClick={() => toggle(topic)}
            >
              <span class={`swatch topic-${topic}`} />
              {TOPICS[topic]}
            </Button>
          ))}
        </div>
      )}
      <p class="clock muted mono">
        <span data-testid="time">{formatTime(frame.now)}</span>
        <span>
          seed {frame.seed} · trace <span data-testid="trace">{frame.traceHash}</span>
        </span>
      </p>
    </Card>
  );
}
