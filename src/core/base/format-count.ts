/** Formats a count with its noun, as in "1 node" and "3 nodes". */
export function formatCount(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}
