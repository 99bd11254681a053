/** The controls that start a session over, or share it as a link. */
import { useState } from "preact/hooks";
import { Button } from "../components/button.tsx";
import type { Controls } from "./use-player.ts";

export function startOver({ frame, send }: Controls, seed = frame.seed, replicas = frame.replicas) {
  const link = `scenario=${frame.scenario}&seed=${seed}&n=${replicas}`;
  history.replaceState(null, "", `#${link}`);
  send({ kind: "open", link });
}

export function SessionLink(controls: Controls) {
  const { link, seed } = controls.frame;
  const [message, setMessage] = useState("");
  const copy = async () => {
    history.replaceState(null, "", `#${link}`);
    try {
      await navigator.clipboard.writeText(location.href);
      setMessage("The link is copied.");
    } catch {
      setMessage("The link is in the address bar.");
    }
    setTimeout(() => setMessage(""), 4_000);
  };
  return (
    <div class="row">
      <span class="muted" role="status">
        {message}
      </span>
      <Button onClick={() => startOver(controls)}>Start over</Button>
      <Button onClick={() => startOver(controls, (seed + 1) % 2 ** 32)}>Next seed</Button>
      <Button onClick={() => void copy()}>Copy link</Button>
    </div>
  );
}
