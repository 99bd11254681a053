/** Messages that replace or accompany content: notices, errors, and empty and loading states. */
import type { ComponentChildren } from "preact";
import type { Tone } from "./badge.tsx";
import { sentence } from "./format.ts";

interface MessageProps {
  readonly title: string;
  readonly children?: ComponentChildren;
}

export function EmptyState({ title, children }: MessageProps) {
  return (
    <div class="empty">
      <strong>{title}</strong>
      {children && <p class="muted">{children}</p>}
    </div>
  );
}

export function Loading() {
  return (
    <p class="empty muted" role="status">
      Loading…
    </p>
  );
}

export function Notice({ tone, title, children }: MessageProps & { readonly tone: Tone }) {
  return (
    <div class={`notice tone-${tone}`} role={tone === "danger" ? "alert" : "status"}>
      <strong>{title}</strong>
      {children && <div>{children}</div>}
    </div>
  );
}

/** Renders nothing without an error. */
export function ErrorState({
  error,
}: {
  readonly error: (Error & { remedy?: string }) | undefined;
}) {
  if (error === undefined) return null;
  return (
    <Notice tone="danger" title={sentence(error.message)}>
      {error.remedy && !error.message.includes(error.remedy) && sentence(error.remedy)}
    </Notice>
  );
}
