/** Checks the flags of the commands in this folder. */

export const NODES_MIN = 3;

export function integer(flag: string, text: string, min: number): number {
  const value = Number(text);
  if (Number.isInteger(value) && value >= min) return value;
  return refuse(`${flag} must be an integer of at least ${min} (got ${text})`);
}

export function refuse(problem: string): never {
  console.error(problem);
  process.exit(2);
}
