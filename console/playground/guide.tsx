/** The steps of a guided scenario. */
import { Button } from "../components/button.tsx";
import { Card } from "../components/card.tsx";
import { startOver } from "./session-link.tsx";
import type { Controls } from "./use-player.ts";

export function Guide(controls: Controls) {
  const { steps, scenarios, scenario } = controls.frame;
  const current = steps.find(({ state }) => state !== "done");
  const next = scenarios[scenarios.findIndex(({ id }) => id === scenario) + 1] ?? scenarios[0]!;
  // One button serves all steps, so that it keeps the keyboard focus.
  const [label, onClick] = {
    waiting: [`Run step ${steps.indexOf(current!) + 1}`, () => controls.act({ kind: "next" })],
    running: controls.frame.isPlaying
      ? ["Running…", () => {}]
      : ["Continue", () => controls.send({ kind: "play" })],
    missed: ["Restart the scenario", () => startOver(controls)],
    done: [`Next: ${next.title}`, () => location.assign(`#scenario=${next.id}`)],
  }[current?.state ?? "done"] as [string, () => void];
  const button = (
    <Button variant="primary" onClick={onClick}>
      {label}
    </Button>
  );
  return (
    <Card title="Guide" actions={button}>
      <ol class="steps" aria-live="polite">
        {steps.map((step) => (
          <li key={step.title} class={step.state} aria-current={step === current && "step"}>
            <strong>{step.title}</strong>
            {(step === current || step.state === "done") && <p class="muted">{step.text}</p>}
            {step.outcome && <p class="outcome">{step.outcome}</p>}
          </li>
        ))}
      </ol>
    </Card>
  );
}
