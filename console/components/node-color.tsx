/** The color of a node, which is the same in every view. */

const COLORS = 10;

/** IDs that end in consecutive numbers, such as n1 and n2, get different colors. */
export function nodeColor(id: string): string {
  let hash = 0;
  for (const char of id) hash = (hash * 31 + char.charCodeAt(0)) % 1_000_003;
  const number = /\d{1,9}$/.exec(id)?.[0];
  return `var(--node-${(number === undefined ? hash : Number(number) + 1) % COLORS})`;
}

export function NodeName({ id }: { readonly id: string }) {
  return (
    <span class="node-name">
      <span class="swatch" style={{ background: nodeColor(id) }} />
      {id}
    </span>
  );
}
