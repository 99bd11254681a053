/** A titled section of a view, and a single figure with its label. */
import type { ComponentChildren } from "preact";
import { useId } from "preact/hooks";

interface CardProps {
  readonly title: string;
  readonly description?: ComponentChildren;
  /** Controls that are shown next to the title. */
  readonly actions?: ComponentChildren;
  readonly children?: ComponentChildren;
}

export function Card({ title, description, actions, children }: CardProps) {
  const id = useId();
  return (
    <section class="card" aria-labelledby={id}>
      <div class="card-header">
        <div>
          <h2 id={id}>{title}</h2>
          {description && <p class="muted">{description}</p>}
        </div>
        {actions && <div class="row">{actions}</div>}
      </div>
      {children}
    </section>
  );
}

interface StatProps {
  readonly label: string;
  readonly value: ComponentChildren;
  readonly detail?: ComponentChildren;
}

/** Use it inside `<dl class="stats">`. */
export function Stat({ label, value, detail }: StatProps) {
  return (
    <div class="stat">
      <dt>{label}</dt>
      <dd class="stat-value">{value}</dd>
      {detail && <dd class="muted">{detail}</dd>}
    </div>
  );
}
