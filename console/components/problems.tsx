/** The problems that the cluster reports, each with its extent, its next step and its runbook. */
import { useState } from "preact/hooks";
import type { Problem, ProblemLevel } from "#src/core/node/reports/problems.ts";
import { hrefOf } from "../route.ts";
import { Badge, type Tone } from "./badge.tsx";
import { Button } from "./button.tsx";
import { Card } from "./card.tsx";
import { formatPercent, plural } from "./format.ts";
import { Member } from "./member.tsx";

const TONES: Readonly<Record<ProblemLevel, Tone>> = {
  critical: "danger",
  warning: "warning",
  notice: "info",
};
const PROBLEMS_SHOWN = 6;
const NODES_SHOWN = 6;

/** Renders nothing without a problem. */
export function ProblemsCard({ problems }: { readonly problems: readonly Problem[] }) {
  const [isExpanded, setExpanded] = useState(false);
  if (problems.length === 0) return null;
  const toggle = problems.length > PROBLEMS_SHOWN && (
    <Button isSmall onClick={() => setExpanded(!isExpanded)}>
      {isExpanded ? "Show the most severe" : `Show all ${problems.length}`}
    </Button>
  );
  return (
    <Card title="Problems" actions={toggle}>
      <ul class="problems">
        {(isExpanded ? problems : problems.slice(0, PROBLEMS_SHOWN)).map((problem) => (
          <ProblemItem key={problem.id} problem={problem} />
        ))}
      </ul>
    </Card>
  );
}

function ProblemItem({ problem }: { readonly problem: Problem }) {
  const { level, message, nodes, nextStep, replacement, alert } = problem;
  return (
    <li>
      <span>
        <Badge tone={TONES[level]}>{level}</Badge>
      </span>
      <div class="problem-text">
        <strong>{message}</strong>
        {replacement !== undefined && <p>{replacement}</p>}
        <p>
          {nextStep} <a href={hrefOf("runbook", { alert })}>Runbook</a>
        </p>
      </div>
      <div class="problem-extent">
        <p class="muted">{describeShare(problem)}</p>
        <p class="row">
          {nodes.slice(0, NODES_SHOWN).map((id) => (
            <Member key={id} id={id} isBrief />
          ))}
          {nodes.length > NODES_SHOWN && `and ${plural(nodes.length - NODES_SHOWN, "other")}`}
        </p>
      </div>
    </li>
  );
}

/** Only a critical problem makes requests fail. The others concern single replicas of the keys. */
function describeShare({ level, share }: Problem): string {
  if (share === 0) return level === "critical" ? "Affects single keys" : "";
  const keys = `${share < 0.001 ? "under 0.1%" : formatPercent(share)} of the keys`;
  return level === "critical" ? `Affects ${keys}` : `Affects replicas of ${keys}`;
}
