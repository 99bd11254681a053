/** The page of the playground: the list of scenarios and the panels of the current session. */
import { useState } from "preact/hooks";
import type { RingSnapshot } from "#src/sim/playground/snapshot.ts";
import { Logo } from "../components/icon.tsx";
import { Loading, Notice } from "../components/states.tsx";
import { ThemeToggle } from "../components/theme.tsx";
import { Clients } from "./clients.tsx";
import { EventLog } from "./event-log.tsx";
import { Guide } from "./guide.tsx";
import { Lookup } from "./lookup.tsx";
import { Merkle } from "./merkle.tsx";
import { Partitions } from "./partitions.tsx";
import { Playback } from "./playback.tsx";
import { FailureDetectors, Replicas } from "./replicas.tsx";
import { SessionLink } from "./session-link.tsx";
import { ClusterStage, OverlayStage } from "./stage.tsx";
import { type Controls, usePlayer } from "./use-player.ts";

export function Playground() {
  const { frame, problem, send } = usePlayer();
  return (
    <div class="frame playground">
      <header class="sidebar">
        <Logo />
        <nav aria-label="Scenarios">
          {frame?.scenarios.map(({ id, title }) => (
            <a key={id} href={`#scenario=${id}`} aria-current={id === frame.scenario && "page"}>
              {title}
            </a>
          ))}
        </nav>
        <div class="sidebar-tools">
          <small class="muted">The real core, simulated in your browser.</small>
          <ThemeToggle />
        </div>
      </header>
      <main class="stack">
        {problem && <Notice tone="danger" title={problem} />}
        {!frame && !problem && <Loading />}
        {frame && (
          <Session
            key={frame.scenario}
            frame={frame}
            send={send}
            act={(action) => send({ kind: "act", action })}
          />
        )}
      </main>
    </div>
  );
}

function Session(controls: Controls) {
  const { scenarios, scenario, world, log } = controls.frame;
  const { title, summary } = scenarios.find(({ id }) => id === scenario)!;
  return (
    <>
      <div class="card-header">
        <div>
          <h1>{title}</h1>
          <p class="muted">{summary}</p>
        </div>
        <SessionLink {...controls} />
      </div>
      {world.kind === "ring" ? (
        <ClusterPanels {...controls} world={world} />
      ) : (
        <div class="panels">
          <div class="stack">
            <Playback {...controls} help="Click a node to crash or restart it.">
              <OverlayStage {...controls} world={world} />
            </Playback>
            <EventLog log={log} />
          </div>
          <div class="stack">
            <Guide {...controls} />
            <Lookup {...controls} world={world} />
          </div>
        </div>
      )}
    </>
  );
}

function ClusterPanels(props: Controls & { readonly world: RingSnapshot }) {
  const { frame, world } = props;
  const [chosen, choose] = useState("cart");
  const shown = world.keys.find(({ name }) => name === chosen) ?? world.keys.at(-1);
  const ring = <Partitions world={world} shown={shown} />;
  const isAboutRing = frame.scenario === "hashing";
  return (
    <div class="panels">
      <div class="stack">
        <Playback {...props} help="Click a link to cut it, or a node to crash it.">
          <ClusterStage {...props} shown={shown} />
        </Playback>
        <Replicas {...props} shown={shown} choose={choose} />
        <EventLog log={frame.log} />
      </div>
      <div class="stack">
        {frame.steps.length > 0 && <Guide {...props} />}
        {isAboutRing && ring}
        {frame.topics.includes("anti-entropy") && <Merkle comparison={world.merkle} />}
        {frame.topics.includes("gossip") && <FailureDetectors world={world} />}
        <Clients {...props} choose={choose} />
        {!isAboutRing && ring}
      </div>
    </div>
  );
}
