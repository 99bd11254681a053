/**
 * One entry of the runbook. The build copies the entries from docs/reference/alerts.md, so that
 * they are available without the internet.
 */
import type { ComponentChildren } from "preact";
import { usePoll } from "../../api/use-poll.ts";
import { Card } from "../../components/card.tsx";
import { EmptyState, ErrorState, Loading } from "../../components/states.tsx";
import { hrefOf, useRoute } from "../../route.ts";

/** The Markdown of each entry, by the name of its alert. */
type Runbook = Readonly<Record<string, string>>;

/** Code, bold text, or a link with its text and target. */
const MARKUP = /`([^`]+)`|\*\*([^*]+)\*\*|\[([^\]]+)\]\(([^)]+)\)/;

export function RunbookView() {
  const wanted = useRoute().params.get("alert")?.toLowerCase();
  const { data, error } = usePoll<Runbook>("console/runbook.json");
  if (data === undefined) return error ? <ErrorState error={error} /> : <Loading />;
  const entry = Object.entries(data).find(([alert]) => alert.toLowerCase() === wanted);
  if (entry === undefined) return <EmptyState title="The runbook has no entry with this name" />;
  const [alert, markdown] = entry;
  return (
    <Card title={alert} description="This Prometheus alert fires if the problem lasts.">
      {markdown.split("\n\n").map((paragraph) => (
        <p key={paragraph} class="runbook">
          {render(paragraph)}
        </p>
      ))}
    </Card>
  );
}

function render(markdown: string): ComponentChildren {
  const match = MARKUP.exec(markdown);
  if (match === null) return markdown;
  const [whole, code, bold, text, target] = match;
  return (
    <>
      {markdown.slice(0, match.index)}
      {code && <code>{code}</code>}
      {bold && <strong>{bold}</strong>}
      {text && target && renderLink(text, target)}
      {render(markdown.slice(match.index + whole.length))}
    </>
  );
}

/** The console has no other page of the documentation, so it names the page's file. */
function renderLink(text: string, target: string): ComponentChildren {
  if (target.startsWith("#gramme")) {
    return <a href={hrefOf("runbook", { alert: target.slice(1) })}>{render(text)}</a>;
  }
  const { pathname } = new URL(target, "file:///docs/reference/alerts.md");
  return (
    <>
      <em>{render(text)}</em> <span class="muted">({pathname.slice(1)})</span>
    </>
  );
}
