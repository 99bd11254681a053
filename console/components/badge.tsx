/** A short status label. The text carries the meaning, and the color only supports it. */
import type { ComponentChildren } from "preact";

export type Tone = "good" | "warning" | "danger" | "info" | "neutral";

interface BadgeProps {
  readonly tone?: Tone;
  readonly children: ComponentChildren;
}

export function Badge({ tone = "neutral", children }: BadgeProps) {
  return <span class={`badge tone-${tone}`}>{children}</span>;
}
